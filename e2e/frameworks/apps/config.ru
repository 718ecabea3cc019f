# A Rails site in one file. feed.py describes the messages.
require "rails"
require "action_controller/railtie"
require "action_cable/engine"

class Site < Rails::Application
  config.root = Dir.pwd
  config.eager_load = false
  config.secret_key_base = "the-secret-of-the-test-site"
end
Site.initialize!
ActionCable.server.config.cable = { "adapter" => "async" }

class FeedChannel < ActionCable::Channel::Base
  def subscribed
    @feed = Thread.new do
      (Time.now.to_i + 1).step do |second|
        sleep [second - Time.now.to_f, 0].max
        transmit second
      end
    end
  end

  def unsubscribed
    @feed.kill
  end

  def record(data)
    File.write("received", "#{data["text"]}\n", mode: "a")
  end
end

run Site
