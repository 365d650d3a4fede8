package weights

// BytesPerMbit converts Mbit/s to bytes per second.
const BytesPerMbit = 1e6 / 8

// Settings configure distribution for the whole cluster.
type Settings struct {
	// OriginReaders is the maximum number of downloads that read the blob store concurrently.
	OriginReaders int
	// Fanout is the maximum number of peers to which a node sends one version.
	Fanout int
	// BandwidthMbit caps each direction of every node, and BusyBandwidthMbit caps the nodes that run a gang. Both are
	// in Mbit/s; 0 is unlimited.
	BandwidthMbit, BusyBandwidthMbit int
	// Proxy is the URL of a forward proxy, and Mirror is the URL of a reverse proxy for the blob store. Setting
	// either disables transfers between peers.
	Proxy, Mirror string
}

// DefaultSettings returns the settings of an agent without a weights block.
func DefaultSettings() Settings {
	return Settings{OriginReaders: 4, Fanout: 2, BusyBandwidthMbit: 10_000}
}

// Proxied reports whether nodes read through a proxy instead of from peers.
func (s Settings) Proxied() bool { return s.Proxy != "" || s.Mirror != "" }

// BytesPerSecond returns a node's bandwidth cap; 0 is unlimited.
func (s Settings) BytesPerSecond(busy bool) int64 {
	mbit := s.BandwidthMbit
	if busy && s.BusyBandwidthMbit > 0 && (mbit == 0 || s.BusyBandwidthMbit < mbit) {
		mbit = s.BusyBandwidthMbit
	}
	return int64(mbit) * BytesPerMbit
}
