package devcluster

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestTenantEnvironment_KeepsWhatTenantsCanSee(t *testing.T) {
	root, err := os.MkdirTemp("/var/tmp", "gangd-path-")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(root)
	for _, dir := range []string{"public/bin", "private/bin", "tools"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(root, dir, "python3"), nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for dir, mode := range map[string]os.FileMode{".": 0o755, "private": 0o700} {
		if err := os.Chmod(filepath.Join(root, dir), mode); err != nil {
			t.Fatal(err)
		}
	}

	public := tenantEnvironment(root+"/public/bin:"+root+"/tools:/usr/bin", root+"/public/bin/python3")
	if want := []string{root + "/public/bin", "/usr/bin"}; !slices.Equal(public.path, want) || public.privatePython != "" {
		t.Errorf("with a public interpreter: %+v, want the path %q", public, want)
	}
	private := tenantEnvironment(root+"/private/bin:/usr/bin", root+"/private/bin/python3")
	if !slices.Equal(private.path, []string{"/usr/bin"}) || private.python != "" || private.privatePython == "" {
		t.Errorf("with a private interpreter: %+v", private)
	}
}
