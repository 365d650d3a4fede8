package plugin

import (
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/go-plugin"
)

// FastRetryDeviceSet is like DeviceSet, but restarts Fingerprint almost immediately.
func FastRetryDeviceSet(implementation DevicePlugin, logger hclog.Logger) plugin.PluginSet {
	return deviceSet(implementation, streamSupervisor{logger, backoff{time.Millisecond, time.Millisecond}})
}

// FastRetryDriverSet is like DriverSet, but restarts streaming methods almost immediately.
func FastRetryDriverSet(implementation DriverPlugin, logger hclog.Logger) plugin.PluginSet {
	return driverSet(implementation, streamSupervisor{logger, backoff{time.Millisecond, time.Millisecond}})
}
