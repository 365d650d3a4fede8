package gang

import "time"

// LaneOpenTime is the typical time to open a lane through Nomad, excluding the model load.
const LaneOpenTime = time.Second
