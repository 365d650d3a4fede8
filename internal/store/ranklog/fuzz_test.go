package ranklog

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

// Any stored content and cursor give a finite log that can be sent as JSON.
func FuzzRead(f *testing.F) {
	f.Add([]byte("1 0 stderr panic: x\n2 0 failed exited\n3 0 end \n"), []byte(`{"a":1}`))
	f.Add([]byte("\n9 70000 stdout\n1 1 killed \xff"), []byte(`{"a":1,"p":{"0":-9223372036854775808}}`))
	f.Fuzz(func(t *testing.T, content, cursor []byte) {
		fix := newFixture(t)
		defer fix.Store.Close()
		for _, number := range []int{0, 2} {
			fix.check(fix.Store.Replace(t.Context(), segmentKey(fix.prefix(), 0, number), content, "text/plain"))
		}
		fix.check(fix.Store.Replace(t.Context(), unfinishedKey(fix.prefix(), 1), content, "text/plain"))
		fix.readAll(&client.LogQuery{Tail: new(2)})
		lines, _ := fix.readAll(&client.LogQuery{})
		failure, err := fix.FirstFailure(t.Context(), &fix.gang, 1)
		fix.check(err)
		page, err := fix.Read(t.Context(), &fix.gang, client.LogQuery{Cursor: base64.RawURLEncoding.EncodeToString(cursor)})
		if !errors.Is(err, ganginfo.ErrLogCursor) {
			fix.check(err)
		}
		_, err = json.Marshal([]any{lines, failure, page})
		fix.check(err)
	})
}
