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
		{name: "every", set: duration(&into.Every), def: "as often as is cheap, or a minute between signals",
			doc: "The minimum time between two checkpoints."},
		{name: "cost", set: duration(&into.Cost), def: "learned",
			doc: "The expected time to save, by which the scheduler chooses whom to preempt. At `max_run`, the gang has this long, and " +
				"at least 10 seconds, for a last save."},
		{name: "restore", set: duration(&into.Restore), def: "learned",
			doc: "The expected time to restore, by which the scheduler chooses whom to preempt."},
		{name: "stall_timeout", set: durationInRange(&into.StallTimeout, gang.MinStallTimeout, gang.MaxDuration), def: "2 minutes",
			doc: "How long a save or a download may make no progress before it is abandoned and retried. Raise it if the program takes " +
				"longer to write its first byte."},
	}, more...))
}

// gangCheckpointAttributes belong to the checkpoint block of a gang, but not of a video model.
func gangCheckpointAttributes(into *gang.Checkpoint) []attribute {
	return []attribute{
		{name: "retain", def: "24 hours after a failure, none after a cancel",
			doc: "How long the checkpoints of a failed or cancelled gang are kept for `resume_from`. Those of a gang that succeeds are " +
				"deleted at once. At most 1,000 gangs have retained checkpoints; beyond that, the tenant with the most loses those that " +
				"expire first.",
			set: func(v cty.Value) error {
				into.Retain = new(time.Duration)
				return durationInRange(into.Retain, 0, gang.MaxRetain)(v)
			}},
		{name: "resume_from",
			doc: "The full ID of an ended gang of the same tenant, whose retained checkpoint this gang starts from. A runner must load " +
				"the same model, and `gangrun` also requires the same `params`. If the checkpoint is unusable, the gang fails.",
			set: func(v cty.Value) (err error) {
				var id string
				if err := text(&id)(v); err != nil {
					return err
				}
				if into.ResumeFrom, err = gang.ParseID(id); err != nil {
					return fmt.Errorf("must be a full gang ID, not %q", id)
				}
				return nil
			}},
		{name: "signal", set: oneOf(&into.Signal, gang.CheckpointSignals...), def: "the template's",
			doc: "Overrides the template's [`checkpoint_signal`](template.md#task-configuration), for `protocol = \"none\"`."},
		{name: "stop_signal", set: oneOf(&into.StopSignal, gang.CheckpointSignals...), def: "the template's",
			doc: "Overrides the template's `stop_signal`, for `protocol = \"none\"`."},
		{name: "settle", set: durationInRange(&into.Settle, gang.MinSettle, gang.MaxSettle), def: "the template's",
			doc: "Overrides the template's `checkpoint_settle`, for `protocol = \"none\"`."},
		{name: "layout", set: oneOf(&into.Layout, gang.CheckpointLayouts...), def: "the template's",
			doc: "Overrides the template's `checkpoint_layout`, for `protocol = \"none\"`."},
		{name: "keep", set: oneOf(&into.Keep, gang.CheckpointKeeps...), def: "the template's",
			doc: "Overrides the template's `checkpoint_keep`, for `protocol = \"none\"`."},
	}
}

func startTimeout(into *time.Duration) attribute {
	return attribute{name: "start_timeout", set: hangTimeout(into), def: "15 minutes, or `step_timeout` if that is longer",
		doc: "How long a runner may report no progress until it has completed four steps. With `protocol = \"none\"` it has no " +
			"default, and exempts the beginning of each attempt from `step_timeout`."}
}

func stepTimeout(into *time.Duration) attribute {
	return attribute{name: "step_timeout", set: hangTimeout(into), def: "the longest of 10 minutes, 10 times the median step, and 3 times the second-longest of the last 32 steps",
		doc: "How long a runner may take between later steps before the attempt is stopped as hung. With `protocol = \"none\"` it has " +
			"no default, and limits the time in which no rank prints or changes its checkpoint directory."}
}

func finishTimeout(into *time.Duration) attribute {
	return attribute{name: "finish_timeout", set: hangTimeout(into), def: "15 minutes, or `step_timeout` if that is longer",
		doc: "How long a runner may report no progress after its last step, and in the stages `decode` and `write`."}
}

func hangTimeout(into *time.Duration) func(cty.Value) error {
	return durationInRange(into, time.Second, gang.MaxDuration)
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
