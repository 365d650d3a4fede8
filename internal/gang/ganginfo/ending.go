package ganginfo

import "github.com/gangd/gangd/internal/gang"

// Ending describes a gang that has ended, or an array whose elements have all ended. Webhook events are built from it.
type Ending struct {
	// ID and Name identify the gang or the array.
	ID           gang.ID
	Name, Tenant string
	State        gang.State
	// Why is the stop reason, and is empty after a success. For an array, it describes the first element whose state
	// is the array's state.
	Why    string
	Labels map[string]string
	// ExitCode is the exit code of a failed gang's last attempt, or 0.
	ExitCode int
	// Accepted and Ended are in Unix milliseconds.
	Accepted, Ended int64
	// Elements counts an array's elements by state. It is nil for a gang.
	Elements map[gang.State]int
}
