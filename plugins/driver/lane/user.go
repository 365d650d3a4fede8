package lane

import "github.com/gangd/gangd/plugins/driver/process"

// The service user runs the templates with run_as = "service". It needs no account. Distributions and systemd leave
// its ID unused, and the ID is valid in a container with only 65,536 IDs.
const (
	ServiceUser = "gangd-service"
	ServiceID   = 65530
)

// Credential returns the user with which the lane starts, or nil for this process's own.
func (c Config) Credential() (*process.Credential, error) {
	if c.RunAsService {
		return &process.Credential{UID: ServiceID, GID: ServiceID}, nil
	}
	return process.Lookup(c.User)
}
