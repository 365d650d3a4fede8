package policy

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/internal/gang"
)

func TestRules_Apply(t *testing.T) {
	rules := Rules{
		Tiers:    map[string]Tier{"production": {DefaultMaxRun: time.Hour, MaxRun: 2 * time.Hour, MaxGPUs: 16}, "background": {MaxRun: 9 * time.Hour}},
		Defaults: Tenant{Tiers: Allowlist{"production", "background"}, Templates: Allowlist{"train-*"}, Models: Allowlist{"open/*"}, MaxNonPreemptibleGPUs: new(16)},
		Tenants:  map[string]Tenant{"trusted": {}, "shop": {Templates: Allowlist{}}},
	}
	for name, c := range map[string]struct {
		change  func(*gang.Spec)
		others  int
		maxRun  time.Duration
		refused string // the attribute that is refused, if any
	}{
		"default max_run":             {change: func(*gang.Spec) {}, maxRun: time.Hour},
		"maximum as default":          {change: func(s *gang.Spec) { s.Tier = "background" }, maxRun: 9 * time.Hour},
		"at max_run":                  {change: func(s *gang.Spec) { s.MaxRun = 2 * time.Hour }, maxRun: 2 * time.Hour},
		"over max_run":                {change: func(s *gang.Spec) { s.MaxRun = 3 * time.Hour }, refused: "max_run"},
		"checkpoint over max_run":     {change: func(s *gang.Spec) { s.Checkpoint = &gang.Checkpoint{Cost: 3 * time.Hour} }, refused: "checkpoint"},
		"a save longer than max_run":  {change: func(s *gang.Spec) { s.Checkpoint = &gang.Checkpoint{Cost: 3 * time.Hour} }, refused: "checkpoint"},
		"too many GPUs":               {change: func(s *gang.Spec) { s.GPUs = 24 }, refused: "gpus"},
		"too many GPUs when grown":    {change: func(s *gang.Spec) { s.Elastic = []gang.Size{{GPUs: 8}, {GPUs: 32}} }, refused: "gpus"},
		"tier":                        {change: func(s *gang.Spec) { s.Tier = "interactive" }, refused: "tier"},
		"template":                    {change: func(s *gang.Spec) { s.Template = "wan" }, refused: "template"},
		"empty list":                  {change: func(s *gang.Spec) { s.Tenant = "shop" }, refused: "template"},
		"model":                       {change: func(s *gang.Spec) { s.Model = "private" }, refused: "model"},
		"version of an allowed model": {change: func(s *gang.Spec) { s.Model = "open/a@12ab" }, maxRun: time.Hour},
		"the template's own model":    {change: func(s *gang.Spec) { s.Model = "train-a@12ab" }, maxRun: time.Hour},
		"non-preemptible":             {change: func(s *gang.Spec) { s.Pinned = true }, others: 8, maxRun: time.Hour},
		"non-preemptible over limit":  {change: func(s *gang.Spec) { s.Pinned = true }, others: 9, refused: "preemptible"},
		"non-preemptible array": {change: func(s *gang.Spec) {
			s.Pinned = true
			s.Array = "0-2"
		}, refused: "preemptible"},
		"array that runs two at once": {change: func(s *gang.Spec) {
			s.Pinned = true
			s.Array = "0-99%2"
		}, maxRun: time.Hour},
		"preemptible gang ignores the limit": {change: func(*gang.Spec) {}, others: 99, maxRun: time.Hour},
		"tenant without limits": {change: func(s *gang.Spec) {
			s.Tenant = "trusted"
			s.Tier = "interactive"
			s.Pinned = true
		}, others: 99},
		"video": {change: func(s *gang.Spec) {
			s.Tenant = "shop"
			s.GPUs = 64
			s.Video = "video_1"
		}},
	} {
		spec := gang.Spec{Tenant: "acme", Tier: "production", Template: "train-a", GPUs: 8}
		c.change(&spec)
		err := rules.Apply(&spec, c.others)
		refusal, refused := errors.AsType[*gang.RefusedError](err)
		switch {
		case c.refused == "" && (err != nil || spec.MaxRun != c.maxRun):
			t.Errorf("%s: got error %v and max_run %s, want no error and %s", name, err, spec.MaxRun, c.maxRun)
		case c.refused != "" && (!refused || refusal.Field != c.refused || !strings.Contains(refusal.Reason, "an operator can change")):
			t.Errorf("%s: got %v, want a refusal of %s", name, err, c.refused)
		}
	}
}

func TestPeriod_Bounds(t *testing.T) {
	sunday := time.Date(2026, 3, 2, 0, 30, 0, 0, time.FixedZone("", 3600)) // still 1 March in UTC
	for period, want := range map[Period]string{Day: "2026-03-01 2026-03-02", Week: "2026-02-23 2026-03-02", Month: "2026-03-01 2026-04-01"} {
		if start, end := period.Bounds(sunday); start.Format(time.DateOnly)+" "+end.Format(time.DateOnly) != want {
			t.Errorf("%s: %s to %s, want %s", period, start, end, want)
		}
	}
}
