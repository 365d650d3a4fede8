package tenants

import (
	"context"
	"fmt"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/command/internal/cmdline"
	"github.com/gangd/gangd/internal/command/internal/terminal"
	"github.com/gangd/gangd/internal/safetext"
)

func exportTrace(ctx context.Context, t *terminal.Terminal, c *client.Client, q client.GPUUsageQuery) int {
	// With three decimals, the point could be read as a thousands separator.
	seconds := func(ms int64) safetext.Value { return fixedPoint(float64(ms)/1000, 4) }
	w := safetext.NewCSVWriter(t.Out, "submit_s", "gpus", "duration_s", "estimate", "tenant", "tier", "model", "id", "load_s")
	for job, err := range c.Trace(ctx, q) {
		if err != nil {
			return cmdline.FailQuery(ctx, t, err)
		}
		var estimate, load safetext.Value
		if job.EstimateMillis > 0 {
			estimate = seconds(job.EstimateMillis)
		}
		if job.LoadMillis != nil {
			load = seconds(*job.LoadMillis)
		}
		if w.Write(seconds(job.Accepted), safetext.Value(fmt.Sprint(job.GPUs)), seconds(job.RunMillis), estimate,
			safetext.Text(job.Tenant), safetext.Text(job.Tier), safetext.Text(job.Model), safetext.Text(job.ID), load) != nil {
			break
		}
	}
	return flushCSV(ctx, t, w)
}
