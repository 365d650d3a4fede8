package hooks

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/plugins/driver/keeper/launch"
	"github.com/gangd/gangd/plugins/driver/keeper/machine"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
	"github.com/gangd/gangd/plugins/driver/process"
	"github.com/gangd/gangd/plugins/driver/tenantcache"
)

// cacheMount is where the ranks see their tenant's cache. Tools store absolute paths in their caches, so it is the
// same for all gangs.
const cacheMount = "/run/gangd-cache"

// TenantCache gives the ranks their tenant's cache. A program has it for one run, so that an idle lane does not keep
// it from being deleted. A runner has it for as long as the lane. If the cache is unavailable, the gang runs without.
type TenantCache struct {
	Spawner *process.Spawner
}

func (h TenantCache) PrepareLane(_ context.Context, a machine.Prepare, d *launch.LaneDraft) error {
	if d.Lane.Resident() {
		h.provide(d, a.For)
	}
	return nil
}

func (h TenantCache) PrepareRun(_ context.Context, d *launch.RunDraft) error {
	if !d.Lane.Resident() {
		h.provide(&d.LaneDraft, d.Run)
	}
	return nil
}

// getsCache reports whether a lane serves only the run's tenant, and can show it the cache.
func getsCache(d *launch.LaneDraft, run *linkpb.Run) bool {
	ofOneTenant := d.Lane.RunAsTenant || len(run.GetOverrides()) > 0
	return ofOneTenant && d.Lane.SeesMounts() && d.Lane.AllocDir != "" && !d.Lane.Node.NoTenantCache
}

func (h TenantCache) provide(d *launch.LaneDraft, run *linkpb.Run) {
	if !getsCache(d, run) {
		return
	}
	env := configuredEnv(d)
	_, setByGang := d.Overrides.Env[envCacheHome]
	if dir := env[envCacheHome]; setByGang || dir != "" && dir != os.Getenv(envCacheHome) { // the Nomad client's own value is no choice
		return
	}
	lease, err := tenantcache.In(filepath.Dir(string(d.Lane.AllocDir))).Acquire(run.GetTenant(), d.Task.User, d.Lane.Lane)
	if err != nil {
		d.Log.Warn("the gang runs without its tenant's cache", "error", err)
		return
	}
	d.OnCleanup(lease.Release)
	paths, err := h.expose(d, lease)
	if err != nil {
		d.Log.Warn("the gang runs without its tenant's cache", "error", err)
		return
	}
	vars, hasUVCache := cacheEnv(env, paths, d.Subdirs)
	if hasUVCache && paths.mounted && !linkVenv(d, env, lease, paths.scratch) && env[envLinkMode] == "" {
		vars[envLinkMode] = "copy" // uv would copy anyway, but with a warning
	}
	if d.Program.Env == nil {
		d.Program.Env = make(map[string]string)
	}
	maps.Copy(d.Program.Env, vars)
	d.CacheDir = taskdir.OutputDir{Base: lease.View(), Name: tenantcache.CacheDir, Kind: taskdir.KindInput, Paths: []string{paths.cache}}
}

// configuredEnv returns HOME, and the variables that the node, the template, the image and the gang set.
func configuredEnv(d *launch.LaneDraft) map[string]string {
	if d.Image != nil {
		return d.ConfiguredContainerEnv()
	}
	env := make(map[string]string)
	maps.Copy(env, d.IsolationEnv)
	maps.Copy(env, d.Program.Env)
	return env
}

// cachePaths are the paths at which the ranks see the directories of a lease.
type cachePaths struct {
	cache, private, scratch string
	// mounted is false without root. The ranks then use the host's paths.
	mounted bool
}

func (h TenantCache) expose(d *launch.LaneDraft, lease *tenantcache.Lease) (cachePaths, error) {
	below := func(view string) cachePaths {
		return cachePaths{cache: filepath.Join(view, tenantcache.CacheDir), scratch: filepath.Join(view, lease.Scratch())}
	}
	if os.Geteuid() != 0 {
		paths := below(lease.View())
		paths.private = lease.Private()
		return paths, nil
	}
	paths := below(cacheMount)
	paths.private = filepath.Join(cacheMount, tenantcache.PrivateDir)
	paths.mounted = true
	if err := h.Spawner.Attach(lease.View(), cacheMount); err != nil {
		return paths, err
	}
	if err := h.Spawner.Attach(lease.Private(), paths.private); err != nil {
		return paths, err
	}
	if d.Image != nil {
		image := *d.Image // the lane's later runs share the original
		image.HostDirs = append(slices.Clone(image.HostDirs), cacheMount)
		d.Image = &image
	}
	return paths, nil
}
