package waitreason

// The values of Bottleneck.Limit.
const (
	LimitPaused      = "paused"
	LimitRate        = "rps"
	LimitConcurrency = "max_concurrent"
	LimitCost        = "cost_per_minute"
	LimitQuota       = "quota"        // a limit that the target reports in its headers
	LimitSlowdown    = "slowdown"     // the pause or the reduced rate after rejections and failures
	LimitRamp        = "start_rps"    // Metering.StartRPS
	LimitBackoff     = "backoff"      // jobs wait for their retries, whose times a Target does not have
	LimitPromptCache = "prompt_cache" // calls wait as with WaitPromptCache, which a Target does not see
)
