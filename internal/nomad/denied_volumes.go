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

// wrapVolumeDenial explains err, the error from registering job. If Nomad denied a job with volumes, it wraps err in
// ErrVolumeDenied or ErrGangVolumeDenied, depending on whether the template's or the gang's volumes are the cause. It
// removes the gang's volumes from job.
//
// An invalid token cannot be the cause, because the same token has just read the template.
func (c *Client) wrapVolumeDenial(ctx context.Context, job *api.Job, err error) error {
	group := job.TaskGroups[0]
	volumeCount := len(group.Volumes)
	if !isDenied(err) || volumeCount == 0 {
		return err
	}
	maps.DeleteFunc(group.Volumes, func(label string, _ *api.VolumeRequest) bool { return strings.HasPrefix(label, labelPrefix) })
	switch len(group.Volumes) {
	case volumeCount:
		return fmt.Errorf("%w (%w)", ErrVolumeDenied, err)
	case 0:
		return fmt.Errorf("%w (%w)", ErrGangVolumeDenied, err)
	}
	task := group.Tasks[0]
	task.VolumeMounts = slices.DeleteFunc(task.VolumeMounts, func(m *api.VolumeMount) bool { return strings.HasPrefix(value(m.Volume), labelPrefix) })
	// Nomad does not name the denied volume, so register the job again with only the template's volumes. The request
	// stores nothing, because it requires a modify index that no job has. Nomad checks permissions before that index.
	opts, cancel := writeOptions(ctx)
	defer cancel()
	_, _, probeErr := c.api.Jobs().EnforceRegister(job, math.MaxInt64, opts)
	switch {
	case isDenied(probeErr):
		return fmt.Errorf("%w (%w)", ErrVolumeDenied, err)
	case probeErr != nil && strings.Contains(probeErr.Error(), api.RegisterEnforceIndexErrPrefix):
		return fmt.Errorf("%w (%w)", ErrGangVolumeDenied, err)
	default:
		return errors.Join(err, probeErr)
	}
}

func isDenied(err error) bool {
	response, ok := errors.AsType[api.UnexpectedResponseError](err)
	return ok && response.StatusCode() == http.StatusForbidden
}
