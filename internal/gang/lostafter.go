package gang

import "time"

// Limits of lost_after, the time for which a gang keeps running on a silent node.
const (
	MinLostAfter = 5 * time.Second
	MaxLostAfter = 24 * time.Hour
)

// DefaultLostAfter applies if neither the gang nor its tier sets lost_after.
func DefaultLostAfter(tier string) time.Duration {
	switch tier {
	case "interactive":
		return 15 * time.Second
	case "background":
		return 10 * time.Minute
	}
	return 2 * time.Minute
}
