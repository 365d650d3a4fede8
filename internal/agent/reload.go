package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/agent/doctor"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/coordinator/msg"
	"github.com/gangd/gangd/internal/store/consul"
	"github.com/gangd/gangd/internal/video/moderation"
)

// moderationSetting names the digest of the moderation policy's content.
const moderationSetting = "videos.moderation"

// loadedConfig is a configuration together with the files that it references. It is immutable once it is in effect.
type loadedConfig struct {
	*config.Agent
	reviewer *moderation.Reviewer // nil if the configuration has no videos block
	status   doctor.ConfigStatus
	loadedAt time.Time
}

// prepareConfig does everything that can fail before a configuration takes effect.
func prepareConfig(cfg *config.Agent, store *consul.Store, log hclog.Logger) (_ *loadedConfig, err error) {
	out := &loadedConfig{Agent: cfg, loadedAt: time.Now()}
	out.status.Digests, err = cfg.Digests()
	if err != nil {
		return nil, err
	}
	if cfg.Videos != nil {
		if err := checkServing(cfg); err != nil {
			return nil, err
		}
		out.reviewer, err = newReviewer(cfg.Videos, store, log.Named("videos"))
		if err != nil {
			return nil, err
		}
		out.status.Digests[moderationSetting] = out.reviewer.Digest()
	}
	return out, nil
}

// CheckConfig validates a configuration's video settings and moderation files, without contacting any service.
func CheckConfig(cfg *config.Agent) error {
	_, err := prepareConfig(cfg, nil, hclog.NewNullLogger())
	return err
}

// ConfigLoader reads the agent's configuration files.
type ConfigLoader func() (*config.Agent, error)

// reloader holds the current configuration, and replaces it atomically.
type reloader struct {
	current atomic.Pointer[loadedConfig]
	store   *consul.Store
	apply   func(*loadedConfig)
	// attempted is signalled after each reload, successful or not.
	attempted chan struct{}
	log       hclog.Logger
}

func newReloader(cfg *config.Agent, store *consul.Store, apply func(*loadedConfig), log hclog.Logger) (*reloader, error) {
	first, err := prepareConfig(cfg, store, log)
	if err != nil {
		return nil, err
	}
	r := &reloader{store: store, apply: apply, attempted: make(chan struct{}, 1), log: log}
	r.current.Store(first)
	return r, nil
}

// config returns the current configuration.
func (r *reloader) config() *loadedConfig { return r.current.Load() }

func (r *reloader) run(ctx context.Context, signals <-chan os.Signal, load ConfigLoader) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-signals:
			r.reload(load)
		}
	}
}

func (r *reloader) reload(load ConfigLoader) {
	if err := r.replace(load); err != nil {
		current := *r.config()
		summary, detail := describeReloadError(err)
		current.status.ReloadError = summary
		r.current.Store(&current)
		r.log.Error("reload failed; keeping the previous configuration", "error", detail)
	}
	select {
	case r.attempted <- struct{}{}:
	default:
	}
}

func (r *reloader) replace(load ConfigLoader) error {
	loaded, err := load()
	if err != nil {
		return err
	}
	previous := r.config()
	plan, err := config.PlanReload(previous.Agent, loaded)
	if err != nil {
		return err
	}
	next, err := prepareConfig(plan.Effective, r.store, r.log)
	if err != nil {
		return err
	}
	next.status.NeedRestart = plan.NeedRestart
	if next.status.Digests[moderationSetting] != previous.status.Digests[moderationSetting] && !slices.Contains(plan.Applied, moderationSetting) {
		plan.Applied = append(plan.Applied, moderationSetting)
	}
	r.apply(next)
	r.current.Store(next)
	r.log.SetLevel(hclog.LevelFromString(next.LogLevel))
	r.log.Info("reloaded the configuration", "changed", plan.Applied)
	if len(plan.NeedRestart) > 0 {
		r.log.Warn("changed settings need a restart", "settings", plan.NeedRestart)
	}
	return nil
}

// describeReloadError returns a summary for Consul and the detail for the log. Neither quotes
// lines of the agent's files, which can hold tokens.
func describeReloadError(err error) (summary, detail string) {
	var unreadable *config.ParseError
	if !errors.As(err, &unreadable) || len(unreadable.Diagnostics) == 0 {
		summary, _, _ = strings.Cut(err.Error(), "\n")
		return fmt.Sprintf("%.500s", summary), err.Error()
	}
	first := unreadable.Diagnostics[0]
	if first.Subject == nil {
		return first.Summary + ": " + first.Detail, err.Error()
	}
	return fmt.Sprintf("%s:%d: %s", first.Subject.Filename, first.Subject.Start.Line, first.Summary), unreadable.Diagnostics.Error()
}

// applyConfig passes the reloadable settings to the running services. The scheduler goes first, because a new video
// model may use a new tier.
func (a *agent) applyConfig(cfg *loadedConfig) {
	a.loop.Reconfigure(msg.Reconfigure{
		Rules: cfg.Rules, Policy: cfg.Policy, Capacity: cfg.Capacity, MaxQueue: cfg.Limits.Queue, MaxOpening: cfg.Limits.LanesOpening,
		ReadyTimeout: cfg.Start.ReadyTimeout, BlobOutageTimeout: cfg.Blob.OutageTimeout,
	})
	if a.videos != nil {
		a.videos.Reconfigure(videoSettings(cfg))
	}
}
