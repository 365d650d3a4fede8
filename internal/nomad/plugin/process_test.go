package plugin_test

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	goplugin "github.com/hashicorp/go-plugin"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/gangd/gangd/internal/nomad/plugin"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/basepb"
	"github.com/gangd/gangd/internal/nomad/plugin/proto/devicepb"
)

// roleEnv makes the test binary act as a device or driver plugin.
const roleEnv = "NOMADPLUGIN_TEST_ROLE"

func TestMain(m *testing.M) {
	switch os.Getenv(roleEnv) {
	case "device":
		logger := plugin.NewLogger()
		plugin.ServeDevice(&loggingDevice{logger: logger}, logger)
	case "driver":
		plugin.ServeDriver(&fakeDriver{}, plugin.NewLogger())
	default:
		os.Exit(m.Run())
	}
}

// loggingDevice is a device plugin that writes to its log and to stdout, as real plugins do.
type loggingDevice struct {
	fakeDevice
	logger hclog.Logger
}

func (d *loggingDevice) Reserve(_ context.Context, ids []string) (plugin.Reservation, error) {
	d.logger.Info("reserving", "ids", ids)
	fmt.Println("a stray line on stdout")
	return plugin.Reservation{Env: map[string]string{"PID": fmt.Sprint(os.Getpid())}}, nil
}

func pluginCommand(t *testing.T, role string) *exec.Cmd {
	t.Helper()
	command := exec.Command(os.Args[0])
	command.Env = append(os.Environ(), roleEnv+"="+role)
	return command
}

// The test uses go-plugin's client, as Nomad does, to start a plugin, shake hands, read its log and stop it.
func TestPluginProcess(t *testing.T) {
	log := make(logLines, 64)
	client := goplugin.NewClient(&goplugin.ClientConfig{
		HandshakeConfig:  plugin.Handshake,
		Plugins:          plugin.DeviceSet(nil, nil),
		Cmd:              pluginCommand(t, "device"),
		AllowedProtocols: []goplugin.Protocol{goplugin.ProtocolGRPC},
		Logger:           hclog.New(&hclog.LoggerOptions{Level: hclog.Info, Output: log}),
	})
	defer client.Kill()
	protocol, err := client.Client()
	if err != nil {
		t.Fatal(err)
	}
	conn := protocol.(*goplugin.GRPCClient).Conn
	info, err := basepb.NewBasePluginClient(conn).PluginInfo(timeoutContext(t), nil)
	if err != nil || info.GetName() != "fake" {
		t.Fatalf("PluginInfo: %v, %v", info, err)
	}
	if _, err := devicepb.NewDevicePluginClient(conn).Reserve(timeoutContext(t), &devicepb.ReserveRequest{DeviceIds: []string{"GPU-1"}}); err != nil {
		t.Fatal(err)
	}
	for line := log.next(t); ; line = log.next(t) {
		if strings.Contains(line, "reserving") {
			if !strings.Contains(line, "[INFO]") || !strings.Contains(line, "GPU-1") {
				t.Errorf("the line lost its level or its fields: %s", line)
			}
			break
		}
	}
	client.Kill()
	if !client.Exited() {
		t.Error("the plugin is still running after Kill")
	}
}

// A killed Nomad agent stops reading the plugin's stdout and stderr. The next agent must be able to reattach to the plugin.
func TestPlugin_SurvivesClosedPipes(t *testing.T) {
	command := pluginCommand(t, "device")
	command.Env = append(command.Env, plugin.Handshake.MagicCookieKey+"="+plugin.Handshake.MagicCookieValue)
	stdout, err := command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr, err := command.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	defer command.Wait()
	defer command.Process.Kill()

	// The handshake line looks like "1|2|unix|/tmp/plugin123|grpc|".
	line, err := bufio.NewReader(stdout).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	parts := strings.Split(strings.TrimSpace(line), "|")
	if len(parts) < 5 || parts[0] != "1" || parts[1] != "2" || parts[2] != "unix" || parts[4] != "grpc" {
		t.Fatalf("got handshake %q, want protocol version 2 with gRPC on a Unix socket", line)
	}
	stdout.Close()
	stderr.Close()
	conn, err := grpc.NewClient("unix:"+parts[3], grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for range 3 {
		response, err := devicepb.NewDevicePluginClient(conn).Reserve(timeoutContext(t), &devicepb.ReserveRequest{})
		if err != nil {
			t.Fatalf("the plugin died after its pipes were closed: %v", err)
		}
		if pid := response.GetContainerRes().GetEnvs()["PID"]; pid != fmt.Sprint(command.Process.Pid) {
			t.Fatalf("process %s answered, not %d", pid, command.Process.Pid)
		}
	}
}

func TestPlugin_ExitsIfNotStartedByNomad(t *testing.T) {
	for _, role := range []string{"device", "driver"} {
		output, err := pluginCommand(t, role).CombinedOutput()
		if err == nil || !strings.Contains(string(output), "This binary is a plugin") {
			t.Errorf("%s: got error %v and output %s, want a failure with go-plugin's notice", role, err, output)
		}
	}
}

// logLines is a log writer whose lines a test can wait for.
type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	select {
	case l <- string(line):
	default: // drop the line; no test reads that many
	}
	return len(line), nil
}

func (l logLines) next(t *testing.T) string {
	t.Helper()
	select {
	case line := <-l:
		return line
	case <-time.After(testTimeout):
		t.Fatal("no further line in the log")
		return ""
	}
}
