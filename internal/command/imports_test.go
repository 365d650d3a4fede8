package command

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/gangd/gangd/internal/command/internal/exit"
)

func TestImports_ShowProgressAndWarning(t *testing.T) {
	const progress = `{"name": "image:app:1", "image": "app:1", "bytes": 1073741824, "total_bytes": 3221225472}`
	for _, line := range []string{"submit -detach -", "model pull app:1", "status", "model list"} {
		for _, live := range []bool{false, true} {
			t.Run(fmt.Sprint(line, live), func(t *testing.T) {
				t.Parallel()
				var imported atomic.Bool
				agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					switch {
					case r.Method == http.MethodGet:
						fmt.Fprintf(w, `{"imports": [%s]}`, progress)
					case imported.Swap(true):
						fmt.Fprint(w, `{"gangs": [{"id": "a", "spec": {"image_warning": "stale"}}, {"id": "b", "spec": {"image_warning": "stale"}}]}`)
					default:
						w.WriteHeader(http.StatusServiceUnavailable)
						fmt.Fprintf(w, `{"error": {"message": "m", "code": "converting", "import": %s}}`, progress)
					}
				}))
				defer agent.Close()
				s := session{address: agent.URL, live: live, args: strings.Fields(line), stdin: `{"name": "a", "template": "t", "gpus": 1}`}
				code, out, errOut := runCLI(t.Context(), s)
				if code != exit.OK || !strings.Contains(out+errOut, "1.0 GiB of 3.0 GiB") ||
					s.args[0] == "submit" && (strings.Count(errOut, "Warning: stale") != 1 || !live && out != "a\nb\n") {
					t.Error(transcript(s, code, out, errOut))
				}
			})
		}
	}
}
