package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/plugins/driver/keeper/taskdir"
)

// mpiDir installs Open MPI if necessary, and returns the directory of its programs.
func mpiDir(t *testing.T) string {
	provide := exec.Command("../.tools/conda", "mpirun")
	provide.Stderr = os.Stderr
	mpirun, err := provide.Output()
	must(t, err)
	return filepath.Dir(strings.TrimSpace(string(mpirun)))
}

// mpiLayer archives the required parts of the Open MPI installation whose programs are in $0.
const mpiLayer = `
programs=$(ls "$0"/mpirun "$0"/prte{,d,run})
files=$(realpath -s $programs $(ldd $programs allreduce | grep -o '[[:space:]]/[^ ]*') | sort -u)
tar ch --hard-dereference $files $(realpath -qse "$0"/../share/{openmpi,pmix,prte})`

// testMPIAcrossLanes runs the example in jobspecs/mpi as a tenant, on the host and as root in an image.
func testMPIAcrossLanes(t *testing.T, c *testCluster) {
	bin := mpiDir(t)
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS(filepath.Join(c.root, "jobspecs/mpi"))))
	compile := exec.Command(filepath.Join(bin, "mpicc"), "-o", "allreduce", "allreduce.c")
	compile.Dir = dir
	compile.Env = append(os.Environ(), "OMPI_CC=cc", "HOME="+dir)
	if out, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("mpicc: %v\n%s", err, out)
	}
	template := strings.Replace(c.readFile(dir, "mpi.nomad.hcl"), `allow_overrides = [`, `allow_overrides = ["image", `, 1)
	c.run("nomad", "job", "run", "-detach", "-var", "prefix="+filepath.Dir(bin), c.writeFile("mpi.nomad.hcl", template))
	defer c.run("nomad", "job", "stop", "-purge", "-detach", "mpi")

	tenant := c.tenant("mpi-user")
	example, err := os.ReadFile(filepath.Join(dir, "allreduce.gang.hcl"))
	must(t, err)
	submit := func(args string) gang.ID {
		// Disable UCX and libfabric, which would open every network interface.
		attributes := args + "\ninfra_retries = 0\n" + `env = { OMPI_MCA_pml = "ob1", OMPI_MCA_btl = "self,sm,tcp", OMPI_MCA_osc = "^ucx", OMPI_MCA_coll = "^ucc" }`
		file := filepath.Join(dir, "test.gang.hcl")
		must(t, os.WriteFile(file, []byte(strings.Replace(string(example), `["./allreduce"]`, attributes, 1)), 0o644))
		words := strings.Fields(tenant.run("gangd", "submit", "-detach", file))
		return gang.ID(words[len(words)-1]) // the ID follows any progress output
	}

	pack := exec.Command("bash", "-ec", mpiLayer, bin)
	pack.Dir = dir
	layer, err := pack.Output()
	must(t, err)
	origin := startPasswordRegistry(t)
	image := origin.push("team/mpi:1", v1.Config{Env: []string{"PATH=/bin:" + bin}}, layer, imageLayer(t, "sh", "false"))
	inImage := fmt.Sprintf(`
		image      = %q
		image_auth = { username = %q, password = %q }
		work_dir   = %q`, image, origin.username, origin.password, taskdir.Files)
	for _, where := range []string{"", inImage} {
		id := submit(`["./allreduce"]` + where)
		state := c.awaitState(id, waitTimeout, gang.Succeeded, gang.Failed)
		logs := tenant.run("gangd", "logs", string(id))
		lanes := make(map[string]string)
		for _, match := range regexp.MustCompile(`rank (\d) of 4: sum 6 on member \d in lane (\S+)`).FindAllStringSubmatch(logs, -1) {
			lanes[match[1]] = match[2]
		}
		if state.State != gang.Succeeded || len(lanes) != 4 || lanes["0"] != lanes["1"] || lanes["2"] != lanes["3"] || lanes["0"] == lanes["2"] {
			t.Fatalf("want two ranks in each of two lanes; the gang is %s: %s\n%s", state.State, state.Why, logs)
		}
		if len(state.Outputs) != 2 {
			t.Errorf("want the outputs of both members, got %v", state.Outputs)
		}
	}
	c.run("gangd", "model", "remove", "-all", "tenant-image:mpi-user:"+strings.TrimSuffix(image, ":1"))

	// The workers must not inherit LOCAL_RANK, or PyTorch would bind them all to the GPU that it names. Each worker
	// also runs allreduce, because mpirun may hang if workers exit before all have started.
	id := submit(`["sh", "-c", "echo worker $OMPI_COMM_WORLD_RANK has local rank [$LOCAL_RANK]; exec ./allreduce"]`)
	c.awaitState(id, waitTimeout, gang.Succeeded)
	requireSubstrings(t, tenant.run("gangd", "logs", string(id)), "worker 1 has local rank []", "worker 3 has local rank []")

	id = submit(`["sh", "-c", "setsid sleep 600 >/dev/null 2>&1 & echo up on $NODE_RANK of $(wc -l < $GANGD_HOSTFILE); exec sleep 600"]`)
	c.awaitFirstAttemptLog(id, "up on 1 of 2")
	tenant.run("gangd", "cancel", string(id))
	c.awaitState(id, waitTimeout, gang.Cancelled)
	c.eventually(waitTimeout, "no process is left", func() (left string) {
		for _, p := range processes() {
			if p.getenv("GANGD_GANG_ID") == string(id) {
				left += fmt.Sprint(p.pid, " ")
			}
		}
		return left
	})
}
