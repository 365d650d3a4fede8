package task

import (
	"context"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/retry"
	"github.com/gangd/gangd/plugins/driver/lane"
)

// minStatsInterval keeps a misconfigured interval from overloading the node.
const minStatsInterval = 100 * time.Millisecond

// TaskStats implements nomadplugin.DriverPlugin.
func (d *Driver) TaskStats(ctx context.Context, id string, interval time.Duration, report func(plugin.TaskUsage)) error {
	if h := d.findVirtualTask(id); h != nil {
		return handleStats(ctx, h, report)
	}
	t, err := d.find(id)
	if err != nil {
		return err
	}
	interval = max(interval, minStatsInterval)
	var last sample
	for {
		reply, err := t.dir.Call(ctx, lane.Request{Op: lane.OpUsage})
		if err == nil {
			next := sample{at: time.Now(), processes: make(map[int]lane.Usage, len(reply.Usage))}
			for _, u := range reply.Usage {
				next.processes[u.PID] = u
			}
			report(usageBetween(last, next, coreMHz()))
			last = next
		} else if _, ended := t.exited(); ended {
			return nil
		}
		if retry.Sleep(ctx, interval) != nil {
			return ctx.Err()
		}
	}
}

// sample is the cumulative usage of a task's processes at one moment.
type sample struct {
	at        time.Time
	processes map[int]lane.Usage
}

// usageBetween converts two samples to rates. For a process that is only in the later sample, only its memory is counted.
func usageBetween(last, next sample, mhz float64) plugin.TaskUsage {
	usage := plugin.TaskUsage{At: next.at, Processes: make(map[int]plugin.Usage, len(next.processes))}
	var user, system float64
	var rss uint64
	elapsed := next.at.Sub(last.at).Seconds()
	for pid, now := range next.processes {
		before, known := last.processes[pid]
		u, s := 0.0, 0.0
		if known && elapsed > 0 {
			u = max(0, (now.User-before.User).Seconds()/elapsed*100)
			s = max(0, (now.System-before.System).Seconds()/elapsed*100)
		}
		user += u
		system += s
		rss += now.RSSBytes
		usage.Processes[pid] = usageOf(u, s, now.RSSBytes, mhz)
	}
	usage.Total = usageOf(user, system, rss, mhz)
	return usage
}

func usageOf(userPercent, systemPercent float64, rss uint64, mhz float64) plugin.Usage {
	percent := userPercent + systemPercent
	return plugin.Usage{
		CPU: map[plugin.CPUMeasure]float64{
			plugin.CPUUserPercent: userPercent, plugin.CPUSystemPercent: systemPercent,
			plugin.CPUPercent: percent, plugin.CPUTicksMHz: percent / 100 * mhz,
		},
		Memory: map[plugin.MemoryMeasure]uint64{plugin.MemoryRSS: rss, plugin.MemoryUsage: rss},
	}
}

// coreMHz returns the clock rate of one core, the unit in which Nomad counts CPU. It returns 0 if the rate is unknown.
var coreMHz = sync.OnceValue(func() float64 {
	content, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(content)) {
		name, value, ok := strings.Cut(line, ":")
		if ok && strings.TrimSpace(name) == "cpu MHz" {
			mhz, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
			if err != nil {
				return 0
			}
			return mhz
		}
	}
	return 0
})
