package task

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/gangd/gangd/internal/nomad/taskconfig"
)

func TestKernel_AdmitsWhatItCanIsolate(t *testing.T) {
	var (
		linux514    = kernel{hidesProcesses: true, sharesAllocDir: true}
		linux510    = kernel{hidesProcesses: true}
		linux54     = kernel{}
		noPrivilege = kernel{guardErr: errors.New("no CAP_SYS_ADMIN")}

		runAs     = taskconfig.Config{RunAs: "tenant"}
		fixedUser = taskconfig.Config{AllowOverrides: []string{"args"}}
		apptainer = taskconfig.Config{AllowOverrides: []string{"args"}, Launcher: []string{"apptainer", "exec", "a.sif"}}
		docker    = taskconfig.Config{AllowOverrides: []string{"args"}, Launcher: []string{"sudo", "/usr/bin/docker", "run", "a"}}
		wrapped   = taskconfig.Config{AllowOverrides: []string{"args"}, Launcher: []string{"sh", "-c", `exec docker run a "$@"`, "sh"}}
	)
	const guarded, unguarded, refused = "guarded", "unguarded", "refused"
	for name, c := range map[string]struct {
		kernel                 kernel
		template               taskconfig.Config
		byDefault, withSetting string
	}{
		"5.14, run_as":            {linux514, runAs, guarded, guarded},
		"5.14, Docker":            {linux514, docker, guarded, guarded},
		"5.10, run_as":            {linux510, runAs, guarded, guarded},
		"5.10, Apptainer":         {linux510, apptainer, guarded, guarded},
		"5.10, Docker":            {linux510, docker, refused, unguarded},
		"5.10, Docker in a shell": {linux510, wrapped, refused, unguarded},
		"5.4, run_as":             {linux54, runAs, refused, guarded},
		"5.4, fixed user":         {linux54, fixedUser, guarded, guarded},
		"no CAP_SYS_ADMIN":        {noPrivilege, fixedUser, refused, refused},
	} {
		needs := c.template.Isolation()
		for allowWeak, want := range map[bool]string{false: c.byDefault, true: c.withSetting} {
			got := unguarded
			if guard, err := c.kernel.checkTemplate(needs, allowWeak); err != nil {
				got = refused
			} else if guard {
				got = guarded
			}
			if got != want {
				t.Errorf("%s, allow_weak_isolation = %t: %s, want %s", name, allowWeak, got, want)
			}
		}

		// `gangd doctor` must warn exactly where allow_weak_isolation makes a difference.
		attributes := slices.Collect(maps.Keys(c.kernel.attributes(true)))
		warns := slices.ContainsFunc(needs.RiskAttributes(), func(a string) bool { return slices.Contains(attributes, a) })
		if want := c.byDefault != c.withSetting; warns != want {
			t.Errorf("%s: the node reports a risk: %t, want %t", name, warns, want)
		}
	}
}
