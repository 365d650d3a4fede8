package spot

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
)

// service is a client of a cloud's metadata service.
type service struct {
	client *http.Client
	url    string
}

var errNotFound = errors.New("metadata value not found")

// get returns the value at a path. The error wraps errNotFound if the path has no value.
func (s service) get(ctx context.Context, method, path, header, value string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, s.url+path, nil)
	if err != nil {
		return "", err
	}
	request.Header.Set(header, value)
	response, err := s.client.Do(request)
	if err != nil {
		return "", fmt.Errorf("query the metadata service: %w", err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	switch {
	case err != nil:
		return "", fmt.Errorf("query the metadata service for %s: %w", path, err)
	case response.StatusCode == http.StatusNotFound:
		return "", fmt.Errorf("%s: %w", path, errNotFound)
	case response.StatusCode != http.StatusOK:
		return "", statusError{path, response.StatusCode}
	}
	return strings.TrimSpace(string(body)), nil
}

// statusError is a response with an unexpected HTTP status.
type statusError struct {
	path string
	code int
}

// Error implements error.
func (e statusError) Error() string {
	return fmt.Sprintf("metadata request for %s returned status %d", e.path, e.code)
}

// aws polls the EC2 instance metadata service, version 2, in which each request needs a token. It does not request
// rebalance recommendations, which only predict that an interruption is near. See
// https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/spot-instance-termination-notices.html
type aws struct {
	service
	token string
}

func (a *aws) poll(ctx context.Context, _ time.Time) (Notice, error) {
	body, err := a.action(ctx)
	var refused statusError
	if errors.As(err, &refused) && refused.code == http.StatusUnauthorized {
		a.token = "" // the token has expired
		body, err = a.action(ctx)
	}
	if errors.Is(err, errNotFound) {
		return Notice{}, nil
	}
	if err != nil {
		return Notice{}, err
	}
	var action struct {
		Action string    `json:"action"`
		Time   time.Time `json:"time"`
	}
	if err := json.Unmarshal([]byte(body), &action); err != nil {
		return Notice{}, fmt.Errorf("read the spot instance action %.200q: %w", body, err)
	}
	return Notice{GoneAt: action.Time, Reason: "AWS will " + action.Action + " the spot instance"}, nil
}

func (a *aws) action(ctx context.Context) (string, error) {
	if a.token == "" {
		token, err := a.get(ctx, http.MethodPut, "/latest/api/token", "X-aws-ec2-metadata-token-ttl-seconds", "21600")
		if err != nil {
			return "", err
		}
		a.token = token
	}
	return a.get(ctx, http.MethodGet, "/latest/meta-data/spot/instance-action", "X-aws-ec2-metadata-token", a.token)
}

// gcp polls the metadata server of Compute Engine. Its notices have no times: a preempted VM has 30 s left, and a VM
// with GPUs has an hour until maintenance. See https://cloud.google.com/compute/docs/instances/create-use-preemptible
// and https://cloud.google.com/compute/docs/gpus/gpu-host-maintenance
type gcp struct{ service }

const gpuMaintenanceNotice = time.Hour

func (g gcp) poll(ctx context.Context, now time.Time) (Notice, error) {
	get := func(name string) (string, error) {
		return g.get(ctx, http.MethodGet, "/computeMetadata/v1/instance/"+name, "Metadata-Flavor", "Google")
	}
	if preempted, err := get("preempted"); err != nil || preempted == "TRUE" {
		return estimatedNotice(now.Add(shortNotice), "Google Cloud is preempting the VM", err)
	}
	event, err := get("maintenance-event")
	if err != nil || event == "TERMINATE_ON_HOST_MAINTENANCE" {
		return estimatedNotice(now.Add(gpuMaintenanceNotice), "Google Cloud is stopping the VM for host maintenance", err)
	}
	return Notice{}, nil
}

// estimatedNotice returns a notice whose time is estimated from the time of the poll, or err if that is not nil.
func estimatedNotice(goneAt time.Time, reason string, err error) (Notice, error) {
	if err != nil {
		return Notice{}, err
	}
	return Notice{GoneAt: goneAt, Reason: reason, estimated: true}, nil
}

// azure polls Azure's scheduled events, which may also concern other VMs of the same scale set. See
// https://learn.microsoft.com/en-us/azure/virtual-machines/linux/scheduled-events
type azure struct {
	service
	name string // the name of this VM
	// enabled is set once the events have been listed.
	enabled bool
}

// timeout returns the timeout of the next poll. The first request for events enables the service, and can take two minutes.
func (a *azure) timeout() time.Duration {
	if a.name != "" && !a.enabled {
		return 2*time.Minute + pollTimeout
	}
	return pollTimeout
}

// azureEvents are the event types that end the processes of a VM.
var azureEvents = []string{"Preempt", "Terminate", "Redeploy", "Reboot"}

type azureEvent struct {
	EventType string
	Resources []string
	NotBefore string // empty once the event has started
	// DurationInSeconds is 0 if the VM is not interrupted, and -1 if unknown.
	DurationInSeconds int
}

// interrupts reports whether the event would make gangs fail. Processes survive a Freeze, but gangd considers a node
// lost after a second of silence.
func (e azureEvent) interrupts() bool {
	return slices.Contains(azureEvents, e.EventType) || e.EventType == "Freeze" && e.DurationInSeconds != 0
}

func (a *azure) poll(ctx context.Context, now time.Time) (Notice, error) {
	get := func(path string) (string, error) { return a.get(ctx, http.MethodGet, path, "Metadata", "true") }
	if a.name == "" {
		name, err := get("/metadata/instance/compute/name?api-version=2021-02-01&format=text")
		if err != nil {
			return Notice{}, err
		}
		a.name = name
	}
	body, err := get("/metadata/scheduledevents?api-version=2020-07-01")
	if err != nil {
		return Notice{}, err
	}
	a.enabled = true
	var list struct{ Events []azureEvent }
	if err := json.Unmarshal([]byte(body), &list); err != nil {
		return Notice{}, fmt.Errorf("read the scheduled events %.200q: %w", body, err)
	}
	var first Notice
	for _, e := range list.Events {
		if !e.interrupts() || !slices.Contains(e.Resources, a.name) {
			continue
		}
		n := Notice{GoneAt: now, Reason: "Azure has scheduled the event " + e.EventType + " for the VM", estimated: e.NotBefore == ""}
		if e.NotBefore != "" {
			n.GoneAt, err = http.ParseTime(e.NotBefore)
			if err != nil {
				return Notice{}, fmt.Errorf("read the time of the scheduled event %s: %w", e.EventType, err)
			}
		}
		if first.GoneAt.IsZero() || n.GoneAt.Before(first.GoneAt) {
			first = n
		}
	}
	return first, nil
}
