package architecture

import (
	"io/fs"
	"os"
	"path"
	"slices"
	"testing"
)

func TestEveryPackageFollowsItsImportRules(t *testing.T) {
	root := os.DirFS("../..")
	unlisted := make(map[string]bool)
	for _, name := range goFiles(t, root) {
		unlisted[packageName(path.Dir(name))] = true
		source, err := fs.ReadFile(root, name)
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range check(t, name, source) {
			t.Errorf("%s: %s: %s", name, v.rule, v.subject)
		}
	}
	for _, l := range layers {
		for _, p := range l.packages {
			if !unlisted[p] {
				t.Errorf("layer %q lists %s, which does not exist or is listed twice", l.name, p)
			}
			delete(unlisted, p)
		}
	}
}

// This makes purity transitive, and the layers acyclic.
func TestLayersUseOnlyLowerLayers(t *testing.T) {
	for i, l := range layers {
		for _, name := range l.uses {
			at := slices.IndexFunc(layers[:i], func(o layer) bool { return o.name == name })
			if at < 0 {
				t.Errorf("layer %q uses %q, which is not below it", l.name, name)
			} else if l.pure && !layers[at].pure {
				t.Errorf("pure layer %q uses impure layer %q", l.name, name)
			}
		}
	}
}

func TestViolationsAreDetected(t *testing.T) {
	ours := func(name string) string { return `import "` + module + "internal/" + name + `"` }
	for _, c := range []struct {
		file, source string
		want         rule
	}{
		{"internal/coordinator/extra/x.go", "", ruleUnknown},
		{"extra/x_test.go", "", ruleUnknown},
		{"internal/coordinator/x.go", `import "sync"`, ruleImpure},
		{"internal/coordinator/x.go", `import clock "time"; var now = clock.Now`, ruleImpure},
		{"internal/coordinator/x.go", `import "fmt"; func f() { fmt.Println() }`, ruleImpure},
		{"internal/coordinator/x.go", `func f() { go f() }`, ruleImpure},
		{"internal/coordinator/x.go", `var c chan int`, ruleImpure},
		{"internal/coordinator/x.go", `import "github.com/hashicorp/go-hclog"`, ruleLibrary},
		{"internal/coordinator/x.go", ours("mailbox"), ruleLayer},
		{"internal/coordinator/leader/x.go", ours("store/consul"), ruleLayer},
		{"internal/nomad/x.go", ours("store/consul"), ruleLayer},
		{"internal/agent/x.go", ours("store/blob/blobtest"), ruleLayer},
		{"internal/command/cluster/x.go", ours("command/models"), ruleLayer},
		{"internal/coordinator/x.go", `import "` + module + `gangd/client"; var connect = client.New`, ruleImpure},
		{"internal/gang/x.go", `import "` + module + `gangd/client"`, ruleLayer},
		{"gangd/client/x.go", ours("gang"), ruleLayer},
		{"gangd/client/x.go", `import "github.com/hashicorp/consul/api"`, ruleLibrary},
	} {
		if got := check(t, c.file, []byte("package x; "+c.source)); len(got) != 1 || got[0].rule != c.want {
			t.Errorf("%s with %q: got %v, want %q", c.file, c.source, got, c.want)
		}
	}
}
