package config

import (
	"fmt"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/gangd/gangd/internal/gang"
)

// checkpoint reads a checkpoint block, which may have more attributes than the common ones.
func (r *bodyReader) checkpoint(body hcl.Body, into *gang.Checkpoint, more ...attribute) places {
	return r.read(body, append([]attribute{
		{name: "every", set: duration(&into.Every)},
		{name: "cost", set: duration(&into.Cost)},
		{name: "restore", set: duration(&into.Restore)},
		{name: "stall_timeout", set: durationInRange(&into.StallTimeout, gang.MinStallTimeout, gang.MaxDuration)},
	}, more...))
}

// gangCheckpointAttributes belong to the checkpoint block of a gang, but not of a video model.
func gangCheckpointAttributes(into *gang.Checkpoint) []attribute {
	return []attribute{
		{name: "retain", set: func(v cty.Value) error {
			into.Retain = new(time.Duration)
			return durationInRange(into.Retain, 0, gang.MaxRetain)(v)
		}},
		{name: "resume_from", set: func(v cty.Value) (err error) {
			var id string
			if err := text(&id)(v); err != nil {
				return err
			}
			if into.ResumeFrom, err = gang.ParseID(id); err != nil {
				return fmt.Errorf("must be a full gang ID, not %q", id)
			}
			return nil
		}},
		{name: "signal", set: oneOf(&into.Signal, gang.CheckpointSignals...)},
		{name: "stop_signal", set: oneOf(&into.StopSignal, gang.CheckpointSignals...)},
		{name: "settle", set: durationInRange(&into.Settle, gang.MinSettle, gang.MaxSettle)},
		{name: "layout", set: oneOf(&into.Layout, gang.CheckpointLayouts...)},
		{name: "keep", set: oneOf(&into.Keep, gang.CheckpointKeeps...)},
	}
}

func hangTimeout(name string, into *time.Duration) attribute {
	return attribute{name: name, set: durationInRange(into, time.Second, gang.MaxDuration)}
}

func durationInRange(into *time.Duration, least, most time.Duration) func(cty.Value) error {
	return func(v cty.Value) error {
		switch err := duration(into)(v); {
		case err != nil:
			return err
		case *into < least:
			return fmt.Errorf("must be at least %s", least)
		case *into > most:
			return fmt.Errorf("must be at most %s", most)
		}
		return nil
	}
}
