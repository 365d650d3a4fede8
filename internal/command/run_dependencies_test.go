package command

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/gangd/gangd/internal/api"
	"github.com/gangd/gangd/internal/command/internal/exit"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestRun_DependenciesTakeNames(t *testing.T) {
	sched := newArrayScheduler()
	for _, id := range []gang.ID{"twin-00000002", "twin-00000003"} {
		sched.gangs = append(sched.gangs, ganginfo.Status{Record: gang.Record{ID: id, State: gang.Running}})
	}
	agent, err := api.New(api.Options{Scheduler: sched, Arrays: sched, Registry: prometheus.NewRegistry(), Log: hclog.NewNullLogger()})
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(agent.Handler())
	defer server.Close()
	for _, c := range []struct {
		options string
		code    int
		want    string
	}{
		{"-after draft", exit.OK, `after = ["draft-k3v9qd2m"]`},
		{"-after draft-00000000 -after upscale", exit.OK, `after = ["draft-00000000", "upscale-00000001"]`},
		{"-after-any draft[1]", exit.OK, `after_any = ["draft-k3v9qd2m[1]"]`},
		{"-input poster=upscale.thumbnail", exit.OK, `poster = "upscale-00000001.thumbnail"`},
		{"-after twin", exit.Refused, `-after: name "twin" matches 2 active gangs`},
		{"-after-any nothing", exit.Refused, `-after-any: no gang or array has the name or ID "nothing"`},
		{"-input runs=", exit.Refused, "-input: the gang's name is empty"},
		{"-input draft", exit.Usage, "expected NAME=GANG"},
		{"-input a=draft -input a=upscale", exit.Usage, "another input is named a"},
	} {
		code, out, errOut := runCLI(t.Context(), session{args: strings.Fields("run -print -project= " + c.options + " -- true"), address: server.URL})
		if got := strings.Join(strings.Fields(out+errOut), " "); code != c.code || !strings.Contains(got, c.want) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s%s", c.options, code, c.code, c.want, out, errOut)
		}
	}
}
