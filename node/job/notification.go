package job

// NotificationUser is the user ID of notifications. No client can name it, because a user ID must not contain a NUL.
const NotificationUser = "\x00notifications"

// IsNotification reports whether the job only stores an adapter's notification. It is never sent. If it completes, its
// webhook posts its result as the whole body, and otherwise the webhook is skipped.
func (j *Job) IsNotification() bool { return j.Request.UserID == NotificationUser }
