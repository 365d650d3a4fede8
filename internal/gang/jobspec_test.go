package gang

import (
	"slices"
	"strings"
	"testing"
)

func TestJobspec_RefusesUnsafeValues(t *testing.T) {
	for name, j := range map[string]Jobspec{
		"variable":         {Env: map[string]string{"LD_PRELOAD": "a"}},
		"parent directory": {Files: []JobspecFile{{Destination: "../other/a"}}},
		"absolute file":    {Files: []JobspecFile{{Destination: "/etc/a"}}},
		"setuid":           {Files: []JobspecFile{{Destination: "a", Mode: 0o4755}}},
		"size":             {Files: []JobspecFile{{Destination: "a", Data: strings.Repeat("a", MaxJobspecBytes+1)}}},
		"user":             {User: "a:b:c"},
		"bind at the root": {Binds: []Volume{{Source: "local", Destination: "/a/.."}}},
		"bind in /proc":    {Binds: []Volume{{Source: "local", Destination: "/proc/sys"}}},
		"bind in /run":     {Binds: []Volume{{Source: "local", Destination: "/run/gangd-volumes/a"}}},
		"repeated bind":    {Binds: []Volume{{Source: "local", Destination: "/a"}, {Source: "/b", Destination: "/a/"}}},
		"bind source":      {Binds: []Volume{{Source: "../other", Destination: "/a"}}},
		"bind destination": {Binds: []Volume{{Source: "local", Destination: "a"}}},
	} {
		if (&Overrides{Jobspec: &j}).Validate() == nil {
			t.Errorf("%s: Validate succeeded, want an error", name)
		}
	}
}

func TestJobspec_AcceptsDockerUsersAndBinds(t *testing.T) {
	binds := []Volume{{Source: "/dev/shm", Destination: "/dev/shm"}, {Source: "/tmp", Destination: "/processed"}}
	for _, user := range []UnixUser{"root", "0", "app:video", "1000:100", "app:0"} {
		if err := (&Overrides{Image: "debian", Jobspec: &Jobspec{User: user, Binds: binds}}).Validate(); err != nil {
			t.Errorf("user %s: Validate() = %v, want nil", user, err)
		}
	}
}

func TestJobspec_NeedsOverrides(t *testing.T) {
	o := Overrides{Jobspec: &Jobspec{Files: []JobspecFile{{Destination: "a"}}, Binds: []Volume{{Source: "/nfs", Destination: "/a"}}}}
	if got, want := o.Names(), []string{OverrideEnv, OverrideFiles, OverrideVolumes}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
