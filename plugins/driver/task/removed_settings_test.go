package task

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/gangd/gangd/internal/config/removed"
	"github.com/gangd/gangd/internal/nomad/plugin/plugintest"
)

func TestRemovedSettings_AreReportedAndDoNotStopTheNomadClient(t *testing.T) {
	errorFor := func(block string) string {
		d := New("test", hclog.NewNullLogger())
		if err := d.SetConfig(plugintest.Config(t, d.ConfigSchema(), block)); err != nil {
			t.Fatalf("%q would stop the Nomad client: %v", block, err)
		}
		return d.currentConfig().removedSettingsError()
	}
	if got := errorFor(""); got != "" {
		t.Errorf("an empty block has the error %q", got)
	}
	if got := errorFor(`lane_namespace = "ml"`); !strings.Contains(got, "lane_namespace was removed in gangd 0.6. Delete it") {
		t.Errorf("lane_namespace has the error %q", got)
	}
	for _, number := range []string{"1024", "0"} {
		if got := errorFor("partial_output_max_mib = " + number); !strings.Contains(got, "partial_output_max_mib was removed") {
			t.Errorf("partial_output_max_mib = %s has the error %q", number, got)
		}
	}
	for _, s := range removed.In(removed.Driver) {
		if errorFor(s.Name+` = "a"`) == "" {
			t.Errorf("%s is ignored without an error", s.Name)
		}
	}
}
