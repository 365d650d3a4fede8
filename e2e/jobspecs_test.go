package e2e

import (
	"flag"
	"os"
	"testing"
)

var jobspecsPort = flag.Int("jobspecs.port", 17400, "first of the 200 ports of TestJobspecs' cluster")

// TestJobspecs submits work as Nomad users do, on the production profile, with ACLs and tokens.
func TestJobspecs(t *testing.T) {
	waitInQueue(t)
	torchPython(t)
	gangrunPython(t)
	mpiDir(t)
	if !inPrivateNetwork(t) { // Open MPI's daemons refuse the loopback interface
		return
	}
	startJobspecsCluster(t).runParts(t, jobspecParts...)
}

// TestImages runs tenants' own images from a registry that requires a password, on the production profile.
func TestImages(t *testing.T) {
	waitInQueue(t)
	startJobspecsCluster(t).runParts(t,
		part{name: "image", run: gangImages},
		part{name: "run", run: runInAnImage},
		part{name: "docker", run: dockerIdioms},
		part{name: "credentials", run: grantedCredentials})
}

func startJobspecsCluster(t *testing.T) *testCluster {
	c := start(t, options{base: *jobspecsPort, clients: 2, env: []string{"PATH=" + os.Getenv("PATH"), "NODE_SETTING=inherited"}, vars: map[string]string{
		"production": "true", "log_level": "INFO", "heartbeat_grace": "20s", "protected": "1s", "lane_idle": "1h",
		"client_config": withSmallChroot(t, imageVolume(t, 2)), "tenant_images": "true",
	}})
	c.closesIdleLanes = true
	return c
}

var jobspecParts = []part{
	{"translation", 0, translatedJobspecs},
	{"differential", 0, agreesWithNomad},
	{name: "launchers", run: launchersMatchNomad},
	{name: "reuse", run: reusedLanesAreClean},
	{name: "exec", run: execInLanes},
	{name: "output", run: cancelledJobKeepsItsOutput},
	{name: "shards", run: shardsResumeTheirOwnState},
	{name: "project", run: projectsRunAsTenant},
	{name: "mpi", run: mpiRunsAcrossLanes},
	{name: "shape", run: laneOverrides},
	{name: "head", run: headWithWorkers},
	{name: "handles", run: handlesSubmitGangs},
}
