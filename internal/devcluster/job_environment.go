package devcluster

import (
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"
)

// systemPath is appended to the PATH of every job.
var systemPath = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}

// jobEnvironment holds the user and PATH of jobs, so that `gangd run -- python` finds the same python as the shell
// that started the cluster.
type jobEnvironment struct {
	// user is empty if the cluster runs as root, in which case each tenant has its own Unix user.
	user string
	path []string
	// python is the interpreter that jobs find, if any.
	python string
	// privatePython is the shell's interpreter, if tenants cannot reach it.
	privatePython string
}

func currentJobEnvironment() (jobEnvironment, error) {
	python, _ := exec.LookPath("python3") // there may be none
	if os.Geteuid() == 0 {
		return tenantEnvironment(os.Getenv("PATH"), python), nil
	}
	self, err := user.Current()
	if err != nil {
		return jobEnvironment{}, fmt.Errorf("gangd dev runs jobs as you, so your user needs an entry in /etc/passwd: %w", err)
	}
	return jobEnvironment{user: self.Username, path: filepath.SplitList(os.Getenv("PATH"))}, nil
}

// tenantEnvironment returns the environment of jobs that run as a tenant's user. It keeps only the directories of
// searchPath that such a user can see.
func tenantEnvironment(searchPath, python string) jobEnvironment {
	var e jobEnvironment
	if python != "" && isPublicProgram(python) {
		e.python = python
	} else {
		e.privatePython = python
	}
	for _, dir := range filepath.SplitList(searchPath) {
		dir = filepath.Clean(dir)
		// Jobs have private temporary directories, which contain only the installation of the template's program.
		hidden := strings.HasPrefix(dir+"/", "/tmp/") || strings.HasPrefix(dir+"/", "/var/tmp/")
		switch {
		case dir == filepath.Dir(e.privatePython):
		case dir == filepath.Dir(e.python), !hidden && isPublic(dir):
			e.path = append(e.path, dir)
		}
	}
	return e
}

// isPublicProgram is like isPublic, but also checks a link's target, such as a virtual environment's base interpreter.
func isPublicProgram(path string) bool {
	target, err := filepath.EvalSymlinks(path)
	return err == nil && isPublic(path) && isPublic(target)
}

// isPublic reports whether all users may execute or enter an absolute path.
func isPublic(path string) bool {
	info, err := os.Stat(path)
	if err != nil || !filepath.IsAbs(path) || info.Mode()&0o001 == 0 {
		return false
	}
	return path == "/" || isPublic(filepath.Dir(path))
}

// variables returns the variables of the template "jobspec", in HCL.
func (e jobEnvironment) variables() string {
	var path []string
	for _, dir := range slices.Concat(e.path, systemPath) {
		if filepath.IsAbs(dir) && !slices.Contains(path, dir) {
			path = append(path, dir)
		}
	}
	file := hclwrite.NewEmptyFile()
	file.Body().SetAttributeValue("user", cty.StringVal(e.user))
	file.Body().SetAttributeValue("path", cty.StringVal(strings.Join(path, ":")))
	if e.python != "" {
		file.Body().SetAttributeValue("program", cty.StringVal(e.python))
	}
	return string(file.Bytes())
}

// PrivatePython returns the python3 on PATH if jobs cannot run it, because only its owner can reach it.
func PrivatePython() string {
	e, _ := currentJobEnvironment() // starting the cluster reports the error
	return e.privatePython
}
