package ganginfo

import "github.com/gangd/gangd/internal/gang"

// References lists what the gangs in Consul still need in the blob store, so that garbage collection keeps it.
type References struct {
	// Gangs has every gang in Consul. Started has the ones that have started and not ended.
	Gangs, Started map[gang.ID]bool
	// Uploads holds the keys of their projects and files.
	Uploads map[string]bool
}

// EndedGangs lists the ended gangs that are still in Consul.
type EndedGangs struct {
	// At has the end time of each gang, in Unix milliseconds.
	At map[gang.ID]int64
	// ClockWrong means that the leader's clock disagrees with the nodes', so that nothing may expire.
	ClockWrong bool
}
