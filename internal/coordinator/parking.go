package coordinator

import "github.com/gangd/gangd/internal/gang"

// laneParking is what a lane's keeper last reported about its host RAM. It is not stored, because
// keepers repeat the report to a new leader.
type laneParking struct {
	// report is nil unless the lane can switch models.
	report *gang.Parking
}
