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
	startJobspecsCluster(t).runSubtests(t, jobspecSubtests...)
}

// TestImages runs tenants' own images from a registry that requires a password, on the production profile.
func TestImages(t *testing.T) {
	waitInQueue(t)
	startJobspecsCluster(t).runSubtests(t,
		subtest{name: "image", run: testGangImages},
		subtest{name: "run", run: testRunInImage},
		subtest{name: "cache", run: testCacheInImages},
		subtest{name: "docker", run: testDockerIdioms},
		subtest{name: "credentials", run: testGrantedCredentials})
}

func startJobspecsCluster(t *testing.T) *testCluster {
	c := startCluster(t, clusterOptions{basePort: *jobspecsPort, clients: 2, env: []string{"PATH=" + os.Getenv("PATH"), "NODE_SETTING=inherited"}, vars: map[string]string{
		"production": "true", "log_level": "INFO", "heartbeat_grace": "20s", "protected": "1s", "lane_idle": "1h",
		"client_config": withSmallChroot(t, imageVolume(t, 2)), "tenant_images": "true",
	}})
	c.closesIdleLanes = true
	return c
}

var jobspecSubtests = []subtest{
	{name: "translation", run: testTranslatedJobspecs},
	{name: "differential", run: testAgreesWithNomad},
	{name: "launchers", run: testLaunchersMatchNomad},
	{name: "reuse", run: testReusedLanesAreClean},
	{name: "exec", run: testExecInLanes},
	{name: "output", run: testCancelledJobKeepsItsOutput},
	{name: "shards", run: testShardsResumeTheirOwnState},
	{name: "project", run: testProjectsRunAsTenant},
	{name: "cache", run: testUVReusesPackages},
	{name: "mpi", run: testMPIAcrossLanes},
	{name: "shape", run: testLaneOverrides},
	{name: "head", run: testHeadWithWorkers},
	{name: "handles", run: testHandlesSubmitGangs},
}
