package leader

import (
	"sync"

	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/timeline"
)

// timelines holds the timelines of the requests in progress, keyed by reply number. A timeline measures the phases of
// one request.
type timelines struct{ byReply sync.Map }

// track keeps a request's timeline, which may be nil, until the returned function is called.
func (t *timelines) track(reply int, line *timeline.Timeline) (untrack func()) {
	t.byReply.Store(reply, line)
	return func() { t.byReply.Delete(reply) }
}

func (t *timelines) end(reply int, phase string) {
	if line, found := t.byReply.Load(reply); found {
		line.(*timeline.Timeline).End(phase)
	}
}

// endSubmitted ends a phase of each submission among the inputs.
func (t *timelines) endSubmitted(phase string, inputs []msg.Input) {
	for _, in := range inputs {
		if request, ok := in.(msg.SubmitRequest); ok {
			t.end(request.Reply, phase)
		}
	}
}

// endAnswered ends a phase of each request to which the effects reply.
func (t *timelines) endAnswered(phase string, group ...msg.Effects) {
	for _, effects := range group {
		for _, action := range effects.Actions {
			if answer, ok := action.(msg.Answer); ok {
				t.end(answer.Reply, phase)
			}
		}
	}
}
