package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/gangd/gangd/internal/node/link/linkpb"
	"github.com/gangd/gangd/internal/nomad/plugin"
)

// runInNewLane runs a tenant's script in a lane of its own. The lane has run_as if user is empty.
func (l *lab) runInNewLane(tenant string, uid int, user, script string) plugin.TaskConfig {
	l.t.Helper()
	config := "processes = \"node\"\nallow_overrides = [\"args\"]\n"
	if user == "" {
		config += runAsTenant
	}
	c := l.shellTask("cache", "false", config)
	c.User = user
	run := l.scriptRun(1, script)
	run.Tenant = tenant
	run.RunAs = userSpec(uid)
	l.mu.Lock()
	l.reports = nil
	l.mu.Unlock()
	l.runFor(c, run)
	if ended := l.awaitReport("the Ended report", isEnded).GetEnded(); ended.GetOutcome() != linkpb.Outcome_OUTCOME_SUCCEEDED {
		l.t.Fatalf("%s: %v\n%s", script, ended, l.output(c.ID))
	}
	l.destroy(c.ID)
	return c
}

func TestTenantCache_IsPrivateAndOutlivesLanes(t *testing.T) {
	for name, user := range map[string]string{"run_as": "", "one user for all": "nobody"} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			c := l.runInNewLane("acme", acmeID, user, `cd "$XDG_CACHE_HOME"; echo weights >model; echo secret >huggingface/token`)
			store := filepath.Join(filepath.Dir(c.AllocDir), ".gangd-cache")
			requireUnreadable(t, acmeID, 65534, regularFiles(store))
			l.runInNewLane("globex", globexID, user, `cd "$XDG_CACHE_HOME"; test ! -e model; test ! -e `+store+`; echo other >model`)
			l.runInNewLane("acme", acmeID, user, `cd "$XDG_CACHE_HOME"; grep -q weights model; test ! -e huggingface/token`)
		})
	}
}

func TestTenantCache_IsOptional(t *testing.T) {
	l := newLab(t, "tenant_cache_max_mib = 0")
	l.runInNewLane("acme", acmeID, "", `test -z "$XDG_CACHE_HOME"`)

	l = newLab(t)
	l.must(os.WriteFile(filepath.Join(filepath.Dir(t.TempDir()), ".gangd-cache"), nil, 0o600)) // the store cannot be created
	l.runInNewLane("acme", acmeID, "", `test -z "$XDG_CACHE_HOME"`)
}

func TestTenantCache_IsNotGivenToALaneOfSeveralTenants(t *testing.T) {
	l := newLab(t)
	c := l.task("serve", "")
	l.openFor(c, l.tenantRun(""))
	l.awaitReport("the Ready report", isReady) // start no run, because its end would close the lane
	if dir := l.execInLane(c, `echo "$XDG_CACHE_HOME"`); dir != "" {
		t.Errorf("the runner has the cache %s", dir)
	}
}
