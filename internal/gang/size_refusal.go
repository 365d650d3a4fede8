package gang

// SizeRefusal says why a gang can never run with a number of GPUs.
type SizeRefusal struct {
	GPUs int
	// ByTemplate is true if the cluster has the GPUs, but the template cannot use them in one gang.
	ByTemplate bool
	Reason     *RefusedError
}
