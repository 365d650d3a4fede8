package nomad

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/hashicorp/nomad/api"
)

var (
	// ErrVolumeDenied is wrapped if gangd's token may not register a job with a template's volumes.
	ErrVolumeDenied = errors.New("gangd's Nomad token may not mount the lane's volumes: add a host_volume block for each to its policy")
	// ErrGangVolumeDenied is wrapped if only the volumes that a gang adds are denied.
	ErrGangVolumeDenied = errors.New("gangd's Nomad token may not mount the gang's volumes: an operator must add a host_volume block for each to its policy")
)

// blameVolumes reports whether the template's or the gang's volumes made Nomad deny a registration, by wrapping err.
// It removes the gang's volumes from job. The token is known to be valid, because it has just read the template.
func (c *Client) blameVolumes(ctx context.Context, job *api.Job, err error) error {
	group := job.TaskGroups[0]
	all := len(group.Volumes)
	if !isDenied(err) || all == 0 {
		return err
	}
	maps.DeleteFunc(group.Volumes, func(label string, _ *api.VolumeRequest) bool { return strings.HasPrefix(label, labelPrefix) })
	switch len(group.Volumes) {
	case all:
		return fmt.Errorf("%w (%w)", ErrVolumeDenied, err)
	case 0:
		return fmt.Errorf("%w (%w)", ErrGangVolumeDenied, err)
	}
	task := group.Tasks[0]
	task.VolumeMounts = slices.DeleteFunc(task.VolumeMounts, func(m *api.VolumeMount) bool { return strings.HasPrefix(value(m.Volume), labelPrefix) })
	// Nomad does not name the denied volume. It checks permissions before the index, and no job
	// has this index, so the request tests the template's volumes and stores nothing.
	opts, cancel := write(ctx)
	defer cancel()
	switch _, _, probe := c.api.Jobs().EnforceRegister(job, math.MaxInt64, opts); {
	case isDenied(probe):
		return fmt.Errorf("%w (%w)", ErrVolumeDenied, err)
	case probe != nil && strings.Contains(probe.Error(), api.RegisterEnforceIndexErrPrefix):
		return fmt.Errorf("%w (%w)", ErrGangVolumeDenied, err)
	default:
		return errors.Join(err, probe)
	}
}

func isDenied(err error) bool {
	response, ok := errors.AsType[api.UnexpectedResponseError](err)
	return ok && response.StatusCode() == http.StatusForbidden
}
