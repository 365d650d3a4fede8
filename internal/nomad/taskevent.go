package nomad

import (
	"regexp"
	"strings"

	"github.com/hashicorp/nomad/api"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

// taskEvent is an entry in a task's event history.
type taskEvent struct {
	Type string
	// Message is the driver's exit message in an event of type Terminated.
	Message        string
	DisplayMessage string
	FailsTask      bool
}

// maxEventBytes limits the length of an event's text, which is embedded in other messages.
const maxEventBytes = 320

// grpcPrefix is the prefix that gRPC adds to a driver plugin's error.
const grpcPrefix = "rpc error: code = Unknown desc = "

// String returns the event as a single line, even if the Nomad client's message has several.
func (e taskEvent) String() string {
	s := strings.Join(strings.Fields(e.Type+": "+strings.ReplaceAll(e.DisplayMessage, grpcPrefix, "")), " ")
	if len(s) > maxEventBytes {
		s = strings.ToValidUTF8(s[:maxEventBytes], "") + "…"
	}
	return s
}

// weight ranks how well an event explains why a task ended. FailsTask alone is not enough, because Nomad also sets it
// on the event that merely reports that the task is not restarted.
func (e taskEvent) weight() int {
	switch e.Type {
	case api.TaskFailedValidation, api.TaskDriverFailure, api.TaskSetupFailure, api.TaskArtifactDownloadFailed, taskHookFailed:
		return 3
	case api.TaskNotRestarting, api.TaskKilled, api.TaskReceived, api.TaskSetup, api.TaskBuildingTaskDir,
		api.TaskDownloadingArtifacts, api.TaskStarted, api.TaskRestarting:
		return 0
	case api.TaskKilling: // also reports template and Vault failures
		if e.FailsTask {
			return 3
		}
		return 0
	case api.TaskTerminated:
		if e.Message == "" {
			return 1 // only an exit code
		}
	}
	return 2
}

// taskHookFailed is the event type for a failed prestart hook. Nomad's API has no constant for it.
const taskHookFailed = "Task hook failed"

// mostInformative returns the event with the highest weight, and the latest one in case of a tie.
func mostInformative(events []taskEvent) taskEvent {
	var best taskEvent
	for i, e := range events {
		if i == 0 || e.weight() >= best.weight() {
			best = e
		}
	}
	return best
}

func (e taskEvent) wrongGPUs() bool {
	return e.Type == api.TaskDriverFailure && strings.Contains(e.DisplayMessage, taskconfig.WrongGPUs)
}

// rejectsTemplate reports whether the node rejected the task's config or environment.
func (e taskEvent) rejectsTemplate() bool {
	if e.Type == api.TaskDriverFailure {
		return strings.Contains(e.DisplayMessage, taskconfig.NoApptainer)
	}
	return e.Type == api.TaskFailedValidation
}

var missingVariablePattern = regexp.MustCompile(`^Missing: .*?nomad\.var\.\w+\(([\w/~-]{1,128})`)

// missingVariable returns the Nomad variable that the task is waiting for according to its last event, or "".
func missingVariable(events []taskEvent) string {
	if len(events) > 0 {
		if m := missingVariablePattern.FindStringSubmatch(events[len(events)-1].DisplayMessage); m != nil {
			return m[1]
		}
	}
	return ""
}
