package nomad

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/nomad/api"
)

const (
	// checkPrefix is the prefix of the IDs of health check jobs. They are not lanes, so their resources are counted
	// like those of any other job.
	checkPrefix = "gangd-check."
	// envCheckedGPU is the environment variable that names the GPU for a health check to test.
	envCheckedGPU = "GANGD_GPU_UUID"
)

// GPUCheck is the state of a health check job.
type GPUCheck struct {
	Job       string
	Submitted time.Time
	Passed    bool
	// Failure is empty while the check is pending or running, and if it passed.
	Failure string
	// Rejected is true if the test ran and failed, which indicates a faulty GPU. It is false if the check could not run.
	Rejected bool
}

// GPUChecks returns the health checks, keyed by the name that was passed to StartGPUCheck.
func (c *Client) GPUChecks(ctx context.Context) (map[string]GPUCheck, error) {
	var jobs []*api.JobListStub
	_, err := listPages(ctx, api.QueryOptions{Prefix: checkPrefix}, func(opts *api.QueryOptions) (*api.QueryMeta, error) {
		stubs, meta, err := c.api.Jobs().List(opts)
		jobs = append(jobs, stubs...)
		return meta, err
	})
	if err != nil {
		return nil, fmt.Errorf("list health check jobs: %w", err)
	}
	checks := make(map[string]GPUCheck, len(jobs))
	for _, job := range jobs {
		check := GPUCheck{Job: job.ID, Submitted: time.Unix(0, job.SubmitTime)}
		if job.Status == "dead" {
			check.Failure, check.Rejected, err = c.failureOfCheck(ctx, job.ID)
			if err != nil {
				return nil, err
			}
			check.Passed = check.Failure == ""
		}
		checks[strings.TrimPrefix(job.ID, checkPrefix)] = check
	}
	return checks, nil
}

// A shell exits with these codes if it cannot run a command.
const (
	exitNotExecutable = 126
	exitNotFound      = 127
)

// failureOfCheck returns why a finished health check failed, and whether its test rejected the GPU. The failure is ""
// only if the job's task exited with 0 by itself. The allocation's status is not enough, because Nomad also calls an
// allocation complete after stopping it.
func (c *Client) failureOfCheck(ctx context.Context, job string) (failure string, rejected bool, err error) {
	opts, cancel := queryOptions(ctx, requestTimeout)
	defer cancel()
	allocations, _, err := c.api.Jobs().Allocations(job, false, opts) // newest first
	if err != nil {
		return "", false, fmt.Errorf("list allocations of job %s: %w", job, err)
	}
	if len(allocations) == 0 {
		return "it was never placed", false, nil
	}
	a := allocations[0]
	for _, task := range a.TaskStates {
		i := slices.IndexFunc(task.Events, func(e *api.TaskEvent) bool { return e.Type == api.TaskTerminated || e.Type == api.TaskKilling })
		switch {
		case i < 0 || task.Events[i].Type == api.TaskKilling:
		case a.ClientStatus == api.AllocClientStatusComplete && task.Events[i].ExitCode == 0:
			return "", false, nil
		default:
			code := task.Events[i].ExitCode
			ran := code != exitNotExecutable && code != exitNotFound
			return fmt.Sprintf("exit code %d in allocation %s", code, a.ID), ran && code != 0, nil
		}
	}
	return fmt.Sprintf("allocation %s was stopped or did not start", a.ID), false, nil
}

// ValidateGPUCheck returns an error if a job cannot serve as the health check template.
func (c *Client) ValidateGPUCheck(ctx context.Context, template string) error {
	_, err := c.gpuCheckTemplate(ctx, template)
	return err
}

func (c *Client) gpuCheckTemplate(ctx context.Context, name string) (*api.Job, error) {
	job, exists, err := c.readJob(ctx, name)
	switch {
	case err != nil:
		return nil, fmt.Errorf("read job %q: %w", name, err)
	case !exists || value(job.Stop):
		return nil, fmt.Errorf("%w: job %q is stopped or not registered", ErrNoTemplate, name)
	case job.ParameterizedJob == nil || value(job.Type) != api.JobTypeBatch || len(job.TaskGroups) != 1 || len(job.TaskGroups[0].Tasks) != 1:
		return nil, fmt.Errorf("job %q must be a parameterized batch job with one group and one task", name)
	case job.TaskGroups[0].Tasks[0].Driver == Driver:
		return nil, fmt.Errorf("job %q must use an ordinary task driver such as raw_exec, not %q", name, Driver)
	}
	return job, assignPool(job, c.pool)
}

// StartGPUCheck runs a copy of the template once, with one GPU of a node reserved for it.
func (c *Client) StartGPUCheck(ctx context.Context, name, template, node, uuid string) error {
	job, err := c.gpuCheckTemplate(ctx, template)
	if err != nil {
		return err
	}
	job, err = pinTemplate(job, LaneRequest{Template: template, Node: node, UUIDs: []string{uuid}})
	if err != nil {
		return err
	}
	job.ID = new(checkPrefix + name)
	job.Name = new(checkPrefix + name)
	job.ParameterizedJob = nil
	job.TaskGroups[0].RestartPolicy.Mode = new("fail")
	task := job.TaskGroups[0].Tasks[0]
	task.RestartPolicy = job.TaskGroups[0].RestartPolicy
	if task.Env == nil {
		task.Env = make(map[string]string)
	}
	task.Env[envCheckedGPU] = uuid
	err = c.registerPinned(ctx, job, func() error {
		opts, cancel := writeOptions(ctx)
		defer cancel()
		_, _, err := c.api.Jobs().EnforceRegister(job, 0, opts)
		return err
	})
	if err != nil {
		return fmt.Errorf("register job %s: %w", *job.ID, err)
	}
	return nil
}

// PurgeGPUCheck stops and removes a health check.
func (c *Client) PurgeGPUCheck(ctx context.Context, name string) error {
	return c.deregister(ctx, checkPrefix+name, true)
}
