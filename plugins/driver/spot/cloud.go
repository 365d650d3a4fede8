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

// service is a metadata service.
type service struct {
	client *http.Client
	url    string
}

var errNone = errors.New("metadata value not found")

// ask returns the value at a path; the error wraps errNone where there is none.
func (s service) ask(ctx context.Context, method, path, header, value string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, s.url+path, nil)
	if err != nil {
		return "", err
	}
	request.Header.Set(header, value)
	answer, err := s.client.Do(request)
	if err != nil {
		return "", fmt.Errorf("query the metadata service: %w", err)
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswerBytes))
	switch {
	case err != nil:
		return "", fmt.Errorf("query the metadata service for %s: %w", path, err)
	case answer.StatusCode == http.StatusNotFound:
		return "", fmt.Errorf("%s: %w", path, errNone)
	case answer.StatusCode != http.StatusOK:
		return "", statusError{path, answer.StatusCode}
	}
	return strings.TrimSpace(string(body)), nil
}

// statusError is an answer that is no value.
type statusError struct {
	path string
	code int
}

// Error implements error.
func (e statusError) Error() string {
	return fmt.Sprintf("metadata request for %s returned status %d", e.path, e.code)
}

// aws is the instance metadata service, version 2: each request needs a token. What
// it says of a rebalance is only a guess that an interruption is near, and not asked
// for.
// https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/spot-instance-termination-notices.html
type aws struct {
	service
	token string
}

func (a *aws) look(ctx context.Context, _ time.Time) (Notice, error) {
	said, err := a.action(ctx)
	var refused statusError
	if errors.As(err, &refused) && refused.code == http.StatusUnauthorized {
		a.token = "" // it has run out
		said, err = a.action(ctx)
	}
	if errors.Is(err, errNone) {
		return Notice{}, nil
	}
	if err != nil {
		return Notice{}, err
	}
	var action struct {
		Action string    `json:"action"`
		Time   time.Time `json:"time"`
	}
	if err := json.Unmarshal([]byte(said), &action); err != nil {
		return Notice{}, fmt.Errorf("read the spot instance action %.200q: %w", said, err)
	}
	return Notice{GoneAt: action.Time, Reason: "AWS will " + action.Action + " the spot instance"}, nil
}

func (a *aws) action(ctx context.Context) (string, error) {
	if a.token == "" {
		token, err := a.ask(ctx, http.MethodPut, "/latest/api/token", "X-aws-ec2-metadata-token-ttl-seconds", "21600")
		if err != nil {
			return "", err
		}
		a.token = token
	}
	return a.ask(ctx, http.MethodGet, "/latest/meta-data/spot/instance-action", "X-aws-ec2-metadata-token", a.token)
}

// gcp is the metadata server of Compute Engine. It names no times: a preempted VM
// has 30 s, one with GPUs an hour until maintenance.
// https://cloud.google.com/compute/docs/instances/create-use-preemptible
// https://cloud.google.com/compute/docs/gpus/gpu-host-maintenance
type gcp struct{ service }

const gpuMaintenanceNotice = time.Hour

func (g gcp) look(ctx context.Context, now time.Time) (Notice, error) {
	ask := func(name string) (string, error) {
		return g.ask(ctx, http.MethodGet, "/computeMetadata/v1/instance/"+name, "Metadata-Flavor", "Google")
	}
	if preempted, err := ask("preempted"); err != nil || preempted == "TRUE" {
		return reckoned(now.Add(shortNotice), "Google Cloud is preempting the VM", err)
	}
	event, err := ask("maintenance-event")
	if err != nil || event == "TERMINATE_ON_HOST_MAINTENANCE" {
		return reckoned(now.Add(gpuMaintenanceNotice), "Google Cloud is stopping the VM for host maintenance", err)
	}
	return Notice{}, nil
}

// reckoned is a notice whose time counts from when it was asked for.
func reckoned(goneAt time.Time, reason string, err error) (Notice, error) {
	if err != nil {
		return Notice{}, err
	}
	return Notice{GoneAt: goneAt, Reason: reason, reckoned: true}, nil
}

// azure is the list of scheduled events, which may be of other VMs of the same
// scale set too.
// https://learn.microsoft.com/en-us/azure/virtual-machines/linux/scheduled-events
type azure struct {
	service
	name string // of this VM
	// enabled is set once the events have been listed.
	enabled bool
}

// timeout allows for the first request, which enables the service and can take two minutes.
func (a *azure) timeout() time.Duration {
	if a.name != "" && !a.enabled {
		return 2*time.Minute + lookTimeout
	}
	return lookTimeout
}

// azureEvents end the processes of a VM.
var azureEvents = []string{"Preempt", "Terminate", "Redeploy", "Reboot"}

type azureEvent struct {
	EventType string
	Resources []string
	NotBefore string // empty once it has begun
	// DurationInSeconds is 0 if the VM is not interrupted, and -1 if unknown.
	DurationInSeconds int
}

// interrupts reports whether gangs would be lost. Processes survive a Freeze,
// but gangd gives up on a node that is silent for a second.
func (e azureEvent) interrupts() bool {
	return slices.Contains(azureEvents, e.EventType) || e.EventType == "Freeze" && e.DurationInSeconds != 0
}

func (a *azure) look(ctx context.Context, now time.Time) (Notice, error) {
	ask := func(path string) (string, error) { return a.ask(ctx, http.MethodGet, path, "Metadata", "true") }
	if a.name == "" {
		name, err := ask("/metadata/instance/compute/name?api-version=2021-02-01&format=text")
		if err != nil {
			return Notice{}, err
		}
		a.name = name
	}
	said, err := ask("/metadata/scheduledevents?api-version=2020-07-01")
	if err != nil {
		return Notice{}, err
	}
	a.enabled = true
	var list struct{ Events []azureEvent }
	if err := json.Unmarshal([]byte(said), &list); err != nil {
		return Notice{}, fmt.Errorf("read the scheduled events %.200q: %w", said, err)
	}
	var first Notice
	for _, e := range list.Events {
		if !e.interrupts() || !slices.Contains(e.Resources, a.name) {
			continue
		}
		n := Notice{GoneAt: now, Reason: "Azure has scheduled the event " + e.EventType + " for the VM", reckoned: e.NotBefore == ""}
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
