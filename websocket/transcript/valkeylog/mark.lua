-- Sets the field ARGV[1] of a transcript's head to ARGV[2], if there is a transcript.
if redis.call('EXISTS', meta) == 1 then
  redis.call('HSET', meta, ARGV[1], ARGV[2])
end
return {}
