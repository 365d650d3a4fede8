package devcluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	nomadapi "github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/jobspecs"
)

// registerTemplates registers the shipped templates, and the namespace for gangs that are Nomad jobs.
func (c *Cluster) registerTemplates(ctx context.Context, dir *workdir, nomad *nomadapi.Client) error {
	o := c.options
	if _, err := nomad.Namespaces().Register(&nomadapi.Namespace{Name: jobsNamespace}, new(nomadapi.WriteOptions).WithContext(ctx)); err != nil {
		return err
	}
	environment, err := currentJobEnvironment()
	if err != nil {
		return err
	}
	var perGPU gpuShare
	if o.RealGPUs {
		perGPU, err = c.measureShare(ctx, dir, nomad)
		if err != nil {
			return err
		}
	}
	for _, template := range []nomadapi.JobsParseRequest{
		{JobHCL: jobspecs.ReferenceTemplate, Variables: fmt.Sprintf("park_mib = %d", o.ParkMiB)},
		{JobHCL: jobspecs.CustomTemplate, Variables: perGPU.perGPUVariables()},
		{JobHCL: jobspecs.JobspecTemplate, Variables: environment.variables() + perGPU.perGPUVariables()},
		{JobHCL: jobspecs.CheckTemplate(), Variables: perGPU.checkVariables() + `user = ""`}, // run as the cluster's user, whose PATH has the interpreter
	} {
		job, err := nomad.Jobs().ParseHCLOpts(&template)
		if err != nil {
			return err
		}
		if err := registerUnlessReplaced(ctx, nomad, job); err != nil {
			return err
		}
	}
	return nil
}

// shippedMeta marks the templates that gangd dev has registered.
const shippedMeta = "registered_by_gangd_dev"

// registerUnlessReplaced registers a shipped template, unless the owner has replaced it in an earlier run.
func registerUnlessReplaced(ctx context.Context, nomad *nomadapi.Client, job *nomadapi.Job) error {
	existing, _, err := nomad.Jobs().Info(*job.ID, new(nomadapi.QueryOptions).WithContext(ctx))
	responseErr, _ := errors.AsType[nomadapi.UnexpectedResponseError](err)
	switch {
	case err == nil && existing.Meta[shippedMeta] == "":
		return nil
	case err != nil && responseErr.StatusCode() != http.StatusNotFound:
		return err
	}
	job.SetMeta(shippedMeta, "true")
	_, _, err = nomad.Jobs().Register(job, new(nomadapi.WriteOptions).WithContext(ctx))
	return err
}
