package api

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func TestList_ShowsCommandsOnlyToTheirTenant(t *testing.T) {
	a := newSecuredAgent(t)
	spec := gang.Spec{
		Labels: map[string]string{"team": "public"}, Source: &gang.Source{Branch: "private"},
		Overrides: &gang.Overrides{Command: "private", Args: []string{"private", "--token=hf_secret"}, SecretEnv: gang.Secrets{"TOKEN": "hf_secret"}},
	}
	a.gangs[0].Description = spec.Description()
	for _, c := range []struct {
		who, secret     string
		public, private int
	}{{"its tenant", a.acme, 1, 3}, {"a viewer", a.newViewerSecret(), 1, 0}, {"another tenant", a.other, 0, 0}} {
		_, body := a.call(t, c.secret, "GET", "/v1/gangs", "")
		if strings.Count(body, "public") != c.public || strings.Count(body, "private") != c.private || strings.Contains(body, "hf_secret") {
			t.Errorf("%s sees %s, want %d public and %d private values, and no secret", c.who, body, c.public, c.private)
		}
	}
}

func TestDescription_KeepsBothEndsOfLongArguments(t *testing.T) {
	got := strings.Join(shortenArgs([]string{"train.py", strings.Repeat("é", 8000), "--lr", "1"}), " ")
	if len(got) > 1100 || !strings.HasPrefix(got, "train.py é") || !strings.Contains(got, "é...é") || !strings.HasSuffix(got, "é --lr 1") {
		t.Errorf("the arguments are shortened to %q", got)
	}
}

func TestProjectContent_IsServedOnlyThroughItsGang(t *testing.T) {
	a := newSecuredAgent(t)
	a.gangs[0].Spec = &gang.Spec{Overrides: &gang.Overrides{Project: []gang.Artifact{{Key: "k"}}}}
	a.gangs[1].Spec = &gang.Spec{Overrides: &gang.Overrides{Project: []gang.Artifact{{Key: "other"}}}}
	for _, c := range []struct {
		secret string
		id     gang.ID
		want   int
	}{{a.acme, ourGang, http.StatusOK}, {a.other, ourGang, http.StatusNotFound}, {a.other, theirGang, http.StatusNotFound}} {
		if status, body := a.call(t, c.secret, "GET", "/v1/gangs/"+string(c.id)+"/project/content?key=k", ""); status != c.want {
			t.Errorf("%s: %d %s, want %d", c.id, status, body, c.want)
		}
	}
}

func TestRerun_ChangesTheCommandAndRestoresSecrets(t *testing.T) {
	original := &gang.Spec{Overrides: &gang.Overrides{Command: "a", Args: []string{"--token=old-secret"}, SecretEnv: gang.Secrets{"TOKEN": "old-secret"}}}
	g := ganginfo.Status{Record: gang.Record{State: gang.Failed}, Spec: original.WithoutSecrets()}
	for want, body := range map[string]client.RerunRequest{
		"a --token=new-secret": {},
		"a --lr 1":             {Args: []string{"--lr", "1"}},
		"b":                    {Command: "b"},
	} {
		body.SecretEnv = map[string]string{"TOKEN": "new-secret"}
		spec, err := rerunSpec(g, body)
		if err != nil {
			t.Fatal(err)
		}
		if got := append([]string{spec.Overrides.Command}, spec.Overrides.Args...); !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("the rerun runs %q, want %s", got, want)
		}
	}
	if got := original.Overrides.Args[0]; got != "--token=old-secret" {
		t.Errorf("the ranks of the original would get %q", got)
	}
}

func TestIdempotencyDigest_IgnoresTheRevision(t *testing.T) {
	committed := gang.Spec{Name: "a", Source: &gang.Source{Commit: "1"}}
	if got, want := gang.Canonical([]gang.Spec{committed}), gang.Canonical([]gang.Spec{{Name: "a"}}); string(got) != string(want) {
		t.Errorf("a retry after a commit is encoded as %s, want %s", got, want)
	}
}
