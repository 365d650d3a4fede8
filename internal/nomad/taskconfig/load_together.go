package taskconfig

// LoadTogether is the attribute that makes the runners of all members load one model jointly.
const LoadTogether = "load_together"

func (c Config) loadTogether() (enabled bool, problem string) {
	switch {
	case c.LoadTogether == "" || c.LoadTogether == "false":
		return false, ""
	case c.LoadTogether != "true":
		return false, choiceProblem(c.LoadTogether, "true", "false")
	case c.Protocol == ProtocolNone:
		return false, `requires protocol = "gangd"; other programs always start with their gang's ranks`
	case c.ParkMemory != "":
		return false, "cannot be combined with park_memory, because each lane switches models on its own"
	case c.PrivateNetwork == "true":
		return false, "cannot be combined with private_network, in which members cannot reach each other"
	}
	return true, ""
}
