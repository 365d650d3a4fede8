package hooks

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// The binds and their precedence are those of Apptainer 1.4, except that it ignores ro in its configuration.
func TestApptainerEnv_Binds(t *testing.T) {
	const config = "#bind path = /opt\nbind path = /etc/hosts\nbind path = /a:/x, /b \r\n\tbind path=/c:/y:ro"
	prefix := t.TempDir()
	hostFS := prefix + "/hostfs.conf"
	t.Setenv("PATH", prefix+"/bin")
	if err := errors.Join(
		os.Mkdir(prefix+"/bin", 0o755), os.MkdirAll(prefix+"/etc/apptainer", 0o755), os.WriteFile(prefix+"/bin/apptainer", nil, 0o755),
		os.WriteFile(prefix+"/etc/apptainer/apptainer.conf", []byte(config), 0o644), os.WriteFile(hostFS, []byte("mount hostfs = yes"), 0o644),
	); err != nil {
		t.Fatal(err)
	}
	const temp = "/tmp:/tmp /var/tmp:/var/tmp"
	for _, c := range []struct {
		env  apptainerEnv
		want string
	}{
		{nil, "/a:/x /b:/b /c:/y:ro " + temp},
		{apptainerEnv{"APPTAINER_BIND": "/d:/x/, /e:/tmp"}, "/a:/x /b:/b /c:/y:ro " + temp + " /d:/x /e:/tmp"},
		{apptainerEnv{"APPTAINER_NO_MOUNT": "/b, tmp"}, "/a:/x /c:/y:ro"},
		{apptainerEnv{"APPTAINER_NO_MOUNT": "bind-paths", "APPTAINER_CONTAIN": "0"}, temp},
		{apptainerEnv{"APPTAINER_CONTAINALL": "1", "SINGULARITY_BIND": "/d"}, "/d:/d"},
		{apptainerEnv{"APPTAINER_CONFIG_FILE": hostFS, "APPTAINER_NO_MOUNT": "hostfs"}, temp},
		{apptainerEnv{"APPTAINER_CONFIG_FILE": hostFS}, "refused"},
		{apptainerEnv{"APPTAINER_OVERLAY": "/state.img"}, "refused"},
	} {
		var got []string
		binds, err := c.env.binds(true)
		if err != nil {
			got = []string{"refused"}
		}
		for _, b := range binds {
			got = append(got, b.Source+":"+b.Target+map[bool]string{true: ":ro"}[b.ReadOnly])
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%v: got %v, %v; want %s", c.env, got, err, c.want)
		}
	}
}

func TestApptainerEnv_Export(t *testing.T) {
	got := map[string]string{"A": "plain"}
	apptainerEnv{"A": "plain", "SINGULARITYENV_A": "old", "SINGULARITYENV_B": "old", "APPTAINERENV_B": "new", "SINGULARITYENV_C": "old"}.export(got)
	if len(got) != 3 || got["A"] != "plain" || got["B"] != "new" || got["C"] != "old" {
		t.Errorf("got %v", got)
	}
}
