package routing

// EveryUser is the key in Config.Users whose limits apply to each user separately.
const EveryUser = "*"

// UserConfig is an entry of Config.Users. A nil field is inherited from the entry for EveryUser, and 0 means no limit.
type UserConfig struct {
	MaxConcurrent *int     // calls in flight
	TPM           *float64 // tokens a minute
	TokensPerDay  *int64   // tokens in a UTC day
}

// UserLimits holds the limits of one user on a route. A zero field means no limit.
type UserLimits struct {
	MaxConcurrent int
	TPM           float64
	TokensPerDay  int64
}

// LimitsOf returns the limits of the user with the given ID.
func (r *Route) LimitsOf(user string) UserLimits {
	own, every := r.Users[user], r.Users[EveryUser]
	return UserLimits{
		MaxConcurrent: inherit(own.MaxConcurrent, every.MaxConcurrent),
		TPM:           inherit(own.TPM, every.TPM),
		TokensPerDay:  inherit(own.TokensPerDay, every.TokensPerDay),
	}
}

func inherit[T any](own, fallback *T) (value T) {
	switch {
	case own != nil:
		return *own
	case fallback != nil:
		return *fallback
	}
	return value
}

// RestrictsUsers reports whether the route has users or isolate_users.
func (r *Route) RestrictsUsers() bool { return len(r.Users) > 0 || r.Isolates() }
