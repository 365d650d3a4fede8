package ganginfo

// Condition is an ongoing problem that the leader knows of. `gangd doctor` reports it while it lasts.
type Condition struct {
	// Where is nomad, blob, gangd, or the name of a node.
	Where   string
	Problem string
	Remedy  string
}
