package command

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/check"
	"github.com/gangd/gangd/internal/command/internal/exit"
)

// failedCheckReport runs a check that must fail, and returns its report.
func failedCheckReport(t *testing.T, agent *checkAgent, args ...string) (report check.Report, text string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "report.json")
	code, _, errOut := runCLI(t.Context(), session{args: append([]string{"check", "-report", path}, args...), address: agent.start(t)})
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &report)
	}
	if err != nil || code != exit.Refused || report.Passed {
		t.Fatalf("exit %d, %v:\n%s%s", code, err, errOut, data)
	}
	return report, string(data)
}

func TestCheckReport_ListsUntestedNodes(t *testing.T) {
	noTemplate := &client.ErrorDetail{Code: client.CodeRefused, Param: new("template"), Message: `Nomad has no job "gangd-check"`}
	for name, c := range map[string]struct {
		agent      *checkAgent
		node, want string
	}{
		"no template":   {&checkAgent{refusal: noTemplate}, "gpu-1", "Nomad has no job"},
		"no ready node": {&checkAgent{}, "gpu-6", "it is draining"},
		"no PyTorch":    {&checkAgent{crashReason: "rank 0: check_torch: cannot import torch"}, "gpu-1", "cannot import torch"},
	} {
		t.Run(name, func(t *testing.T) {
			report, text := failedCheckReport(t, c.agent, "-node", c.node)
			if !strings.Contains(text, c.want) || report.Gangd == "" || len(report.Inventory) != 1 {
				t.Fatal(text)
			}
			host := report.Inventory[0]
			if host.Versions != (check.HostVersions{Nomad: "1.11.3", Kernel: "6.8.0", Driver: "570.86"}) || host.GPUs[1].NUMA != 1 {
				t.Error(text)
			}
		})
	}
}

func TestCheckReport_HasNoSecrets(t *testing.T) {
	var random [auth.RandomBytes]byte
	rand.Read(random[:])
	_, token := auth.New(auth.Token{}, random)
	const nomadToken, hubToken, password, signature = "8176afd3-772d-0b71", "hf_abcdefgh", "hunter2", "fe5f80f77d5f"
	t.Setenv("NOMAD_TOKEN", nomadToken)
	message := fmt.Sprintf("rejected %s and %s; + export HF_TOKEN=%s; PUT https://me:%s@s3.test/bucket?X-Amz-Signature=%s&partNumber=1",
		token, nomadToken, hubToken, password, signature)

	for name, agent := range map[string]*checkAgent{
		"in a finding": {crashReason: message},
		"in an error":  {refusal: &client.ErrorDetail{Code: client.CodeRefused, Message: message}},
	} {
		_, text := failedCheckReport(t, agent, "-node", "gpu-1")
		for _, secret := range []string{token[len(token)-16:], nomadToken, hubToken, password, signature} {
			if strings.Contains(text, secret) {
				t.Errorf("%s: the report contains the secret %s:\n%s", name, secret, text)
			}
		}
		for _, kept := range []string{"rejected", "HF_TOKEN", "s3.test/bucket", "partNumber=1"} {
			if !strings.Contains(text, kept) {
				t.Errorf("%s: the report lacks %s:\n%s", name, kept, text)
			}
		}
	}
}
