package client

// The types of a GangEvent. The elements of an array and the gangs of videos have no events of their own.
const (
	EventGangEnded  = "gang.ended"
	EventArrayEnded = "array.ended"
)

// GangEvent is the body that a webhook receives when a gang or an array has ended.
type GangEvent struct {
	// ID equals the webhook-id header. It is the same whenever the event is sent again.
	ID string `json:"id"`
	// Object is always "event".
	Object string `json:"object"`
	// CreatedAt is in Unix seconds.
	CreatedAt int64      `json:"created_at"`
	Type      string     `json:"type"`
	Data      GangEnding `json:"data"`
}

// GangEnding says how a gang or an array has ended.
type GangEnding struct {
	ID     string `json:"id"`
	Name   string `json:"name"`
	Tenant string `json:"tenant"`
	// State is succeeded, failed or cancelled. An array has failed if any element has.
	State State `json:"state"`
	// Why is empty after a success. For an array, it comes from the first element that has the array's state.
	Why    string            `json:"why,omitempty"`
	Labels map[string]string `json:"labels,omitempty"`
	// ExitCode is set if the gang failed because its program exited; see Attempt.ExitCode. An array has no exit code.
	ExitCode int `json:"exit_code,omitempty"`
	// AcceptedAt and EndedAt are in Unix seconds.
	AcceptedAt int64 `json:"accepted_at"`
	EndedAt    int64 `json:"ended_at"`
	// Elements is set only for an array.
	Elements *EndedElements `json:"elements,omitempty"`
}

// EndedElements counts the elements of an array by their final state.
type EndedElements struct {
	Total     int `json:"total"`
	Succeeded int `json:"succeeded"`
	Failed    int `json:"failed"`
	Cancelled int `json:"cancelled"`
}
