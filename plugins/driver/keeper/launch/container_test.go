package launch

import (
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/plugins/driver/lane"
)

func TestContainerEnv_TritonFindsTheDriver(t *testing.T) {
	const variable = "TRITON_LIBCUDA_PATH"
	for name, c := range map[string]struct {
		env, hostEnv []string
		want         string
	}{
		"default":             {want: "/.singularity.d/libs"},
		"set by the template": {env: []string{variable + "=/own"}, want: "/own"},
		"set on the host":     {env: []string{variable + "=/own"}, hostEnv: []string{variable}, want: "/.singularity.d/libs"},
	} {
		var d RunDraft
		d.Lane = lane.Config{Env: map[string]string{variable: "/own"}, Container: &lane.Container{HostEnv: c.hostEnv}}
		got := slices.DeleteFunc(d.containerEnv(c.env), func(v string) bool { return !strings.HasPrefix(v, "APPTAINERENV_"+variable) })
		if !slices.Equal(got, []string{"APPTAINERENV_" + variable + "=" + c.want}) {
			t.Errorf("%s: got %q, want %s", name, got, c.want)
		}
	}
}
