//go:build !crashpoints

package crashpoint

// Reach marks a crash point. It does nothing in a build without the tag crashpoints.
func Reach(Point) {}
