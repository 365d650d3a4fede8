package gang

import (
	"errors"
	"strings"
	"testing"
)

func TestOverrides_ValidateLane(t *testing.T) {
	constraint := func(attribute, operator, value string) Overrides {
		return Overrides{Constraints: []Constraint{{attribute, operator, value}}}
	}
	volume := func(source, destination string) Overrides {
		return Overrides{Volumes: []Volume{{Source: source, Destination: destination}}}
	}
	for field, cases := range map[string][]Overrides{
		"":           {constraint("${meta.rack}", "", "r1"), constraint("a,b", "set_contains", "${node.class}"), volume("data", "/data/"), volume("data", ""), volume("data", "data"), volume("data", "../alloc/x"), {Ports: map[string]int{"a": 0, "b": 0}}},
		"cores":      {{Resources: Need{CPUMHz: 1, Cores: 1}}},
		"memory_max": {{Resources: Need{MemoryMiB: 200}, MemoryMaxMiB: 100}},
		"constraints": {
			constraint("${meta.rack}", "like", "r1"), constraint("${meta.rack}", "regexp", "("), constraint("${meta.rack}", "regexp", "a{999}b{999}"),
			constraint("${env.HOME}", "=", "x"), constraint("meta.rack", "=", "r1"), constraint("${attr.v}", "version", "new"),
		},
		"volumes": {volume("/etc", "/data"), volume("..", ""), volume("data", "/"), volume("data", "../data"), volume("data", "."), volume("data", "/a/../proc"), volume("data", "/${meta.x}")},
		"ports":   {{Ports: map[string]int{"a": 80}}, {Ports: map[string]int{"${a}": 0}}, {Ports: map[string]int{"a": 6006, "b": 6006}}},
	} {
		for _, o := range cases {
			err := o.Validate()
			if fieldErr, _ := errors.AsType[*FieldError](err); (fieldErr == nil) != (field == "") || fieldErr != nil && fieldErr.Field != field {
				t.Errorf("%+v: got %v, want an error in field %q", o, err, field)
			}
		}
	}
}

func TestOverridePolicy_Volumes(t *testing.T) {
	p := &OverridePolicy{Allow: []string{OverrideVolumes}, Volumes: []string{"data", "scratch:rw"}}
	for v, allowed := range map[Volume]bool{
		{Source: "data", ReadOnly: true}: true, {Source: "data"}: false, {Source: "other", ReadOnly: true}: false,
		{Source: "scratch", ReadOnly: true}: true, {Source: "scratch"}: true,
		{Source: "data", ReadOnly: true, AccessMode: AccessSingleWriter}: false,
	} {
		if err := p.Check("acme", &Overrides{Volumes: []Volume{v}}); (err == nil) != allowed {
			t.Errorf("volume %+v: Check() = %v, want the opposite outcome", v, err)
		}
	}
}

func TestOverrides_NeedsMounts(t *testing.T) {
	at := func(destination string) []Volume { return []Volume{{Source: "a", Destination: destination}} }
	exec := &Jobspec{Chroot: true}
	for name, c := range map[string]struct {
		overrides Overrides
		want      bool
	}{
		"fixed path":       {Overrides{Volumes: at("/run/gangd-volumes/a")}, false},
		"destination":      {Overrides{Volumes: at("/data")}, true},
		"exec":             {Overrides{Jobspec: exec, Args: []string{"/usr/local/a", "/localdisk"}}, false},
		"exec with /alloc": {Overrides{Jobspec: exec, Args: []string{"date >/alloc/a"}}, true},
		"raw_exec":         {Overrides{Jobspec: &Jobspec{}, Args: []string{"/local/a"}}, false},
	} {
		if got := c.overrides.NeedsMounts(); got != c.want {
			t.Errorf("%s: NeedsMounts() = %t, want the opposite", name, got)
		}
	}
}

func TestOverrides_ValidateVolumeModes(t *testing.T) {
	for want, volumes := range map[string][]Volume{
		"requires read_only": {{Source: "a", AccessMode: "single-node-reader-only"}},
		"access_mode":        {{Source: "a", AccessMode: "multi-node-multi-writer"}},
		"attachment_mode":    {{Source: "a", AttachmentMode: "${meta.x}"}},
		"the same":           {{Source: "a"}, {Source: "a", AccessMode: "single-node-writer"}},
	} {
		if err := (&Overrides{Volumes: volumes}).Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
