package weights

// BytesPerMbit converts Mbit/s to bytes per second.
const BytesPerMbit = 1e6 / 8

// Settings configure distribution for the whole cluster.
type Settings struct {
	// OriginReaders bounds the downloads that read the blob store at one time.
	OriginReaders int
	// Fanout bounds the peers to which a node sends one version.
	Fanout int
	// BandwidthMbit caps each direction of every node, and BusyBandwidthMbit of nodes
	// that run a gang. Both are in Mbit/s; 0 is unlimited.
	BandwidthMbit, BusyBandwidthMbit int
	// Proxy is the URL of a forward proxy, and Mirror that of a reverse proxy for the
	// blob store. Either one replaces peers.
	Proxy, Mirror string
}

// DefaultSettings returns those of an agent without a weights block.
func DefaultSettings() Settings {
	return Settings{OriginReaders: 4, Fanout: 2, BusyBandwidthMbit: 10_000}
}

// Proxied reports whether nodes read through a proxy instead of from peers.
func (s Settings) Proxied() bool { return s.Proxy != "" || s.Mirror != "" }

// BytesPerSecond is the cap of a node; 0 is unlimited.
func (s Settings) BytesPerSecond(busy bool) int64 {
	mbit := s.BandwidthMbit
	if busy && s.BusyBandwidthMbit > 0 && (mbit == 0 || s.BusyBandwidthMbit < mbit) {
		mbit = s.BusyBandwidthMbit
	}
	return int64(mbit) * BytesPerMbit
}
