package config

import (
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/hcl/v2"

	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/config/decode"
)

func (r *agentReader) requiredCheck(b *hcl.Block) {
	c := &r.agent.RequiredCheck
	*c = check.Requirement{On: check.Triggers(), Template: check.Template, Interval: 10 * time.Minute}
	r.read(b.Body, []attribute{
		{name: "on", set: decode.Into(&c.On, listOf(trigger, `["join", "fault"]`)), def: `["join", "fault", "quarantine"]`,
			doc: "The events after which GPUs must pass: `join` of a new node or a replaced GPU, recovery from a `fault` that was fatal " +
				"to running work, and the end of a `quarantine`. When you enable `join`, all GPUs without a lane count as new. Removing " +
				"an event releases the GPUs that it held, unchecked."},
		{name: "template", set: nonEmptyText(&c.Template), def: `"gangd-check"`, doc: "The template that runs the check."},
		{name: "interval", set: timeout(&c.Interval), def: `"10m"`,
			doc: "The longest delay before a failed check repeats. The delay doubles from 15 seconds."},
	})
}

func trigger(v any) (check.Trigger, error) {
	if s, _ := v.(string); slices.Contains(check.Triggers(), check.Trigger(s)) {
		return check.Trigger(s), nil
	}
	return "", fmt.Errorf("is not one of %q", check.Triggers())
}
