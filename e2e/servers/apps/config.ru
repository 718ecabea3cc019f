SECONDS = { '/page' => 0.05, '/search' => 0.5 }.freeze

run(lambda do |env|
  sleep SECONDS.fetch(env['PATH_INFO'], 0)
  [200, { 'content-type' => 'text/html' }, ['page']]
end)
