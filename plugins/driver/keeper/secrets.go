package keeper

import (
	"encoding/json"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/node/runner"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/mask"
)

// secretsOf returns the values of a gang's secret_env.
func secretsOf(run *linkpb.Run) *mask.Secrets {
	var overrides gang.Overrides
	_ = json.Unmarshal(run.GetOverrides(), &overrides) // empty if the gang has no overrides; a hook refuses invalid ones
	var values []string
	for _, name := range run.GetSecretNames() {
		values = append(values, overrides.Env[name])
	}
	return mask.New(values...)
}

// maskEvent masks secrets in an event's texts that can quote a runner, its command or its environment.
//
// Masking applies to the machine's input and not to its output, because the machine truncates texts, and a truncated
// secret would not be recognized. The ranks' output lines need no masking here, because tap has already masked them.
func maskEvent(secrets *mask.Secrets, event machine.Event) machine.Event {
	if secrets == nil {
		return event
	}
	switch e := event.(type) {
	case machine.RankMessage:
		e.Message = maskMessage(secrets, e.Message)
		return e
	case machine.ConnectionFailed:
		e.Err = secrets.Error(e.Err)
		return e
	case machine.Prepared:
		e.Err = secrets.Error(e.Err)
		return e
	case machine.Dispatched:
		e.Err = secrets.Error(e.Err)
		return e
	case machine.SetupFailed:
		e.Err = secrets.Error(e.Err)
		return e
	case machine.Uploaded:
		e.Err = secrets.Error(e.Err)
		return e
	case machine.Stored:
		e.Err = secrets.Error(e.Err)
		return e
	}
	return event
}

func maskMessage(secrets *mask.Secrets, message runner.Message) runner.Message {
	switch m := message.(type) {
	case runner.Failure:
		m.Message = secrets.Text(m.Message)
		return m
	case runner.ModelError:
		m.Message = secrets.Text(m.Message)
		return m
	case runner.Warning:
		m.Message = secrets.Text(m.Message)
		return m
	case runner.Stage:
		m.Stage = secrets.Text(m.Stage)
		return m
	}
	return message
}
