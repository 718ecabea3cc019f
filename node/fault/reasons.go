package fault

// The reasons for a per-tenant or per-target rejection, as they appear in fault.Limit and in API responses.
const (
	QueueFairShare = "queue_fair_share" // in jobs; the tenant queue exceeds its fair share, and other tenants are still admitted
	UpstreamQueue  = "upstream_queue"   // in jobs; the target's backlog is full for all tenants
	WebhookBacklog = "webhook_backlog"  // in deliveries
)
