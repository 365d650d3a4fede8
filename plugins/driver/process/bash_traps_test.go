package process

import (
	"errors"
	"fmt"
	"io"
	"os"
	"testing"
	"testing/synctest"
)

// corruptReader corrupts one read: it fills the buffer of read number corruptRead with the byte fill.
type corruptReader struct {
	io.ReaderAt
	reads, corruptRead int
	fill               byte
}

func (r *corruptReader) ReadAt(p []byte, offset int64) (int, error) {
	r.reads++
	if r.reads != r.corruptRead {
		return r.ReaderAt.ReadAt(p, offset)
	}
	for i := range p {
		p[i] = r.fill
	}
	return len(p), nil
}

func TestMemorySymbol_CorruptTables(t *testing.T) {
	pid := startScript(t, "bash", idleProgram, 0).pid
	f, err := os.Open(fmt.Sprintf("/proc/%d/mem", pid))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	auxv := []byte(procFile(pid, "auxv"))
	intact := &corruptReader{ReaderAt: f}
	if _, found := (memory{intact}).symbol(auxv, trapTable); !found {
		t.Fatal("bash has no trap table")
	}
	for read := range intact.reads {
		for _, fill := range []byte{0, 0x7f, 0xff} {
			r := &corruptReader{ReaderAt: f, corruptRead: read + 1, fill: fill}
			(memory{r}).symbol(auxv, trapTable)
			if r.reads > 5*maxELFEntries {
				t.Errorf("%d reads after read %d returned %#x", r.reads, r.corruptRead, fill)
			}
		}
	}
}

func TestWithinTimeout_StalledRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := make(chan struct{}, 1)
		resume := make(chan struct{})
		quick := func() (bool, error) { return true, nil }
		if _, err := withinTimeout(slots, func() (bool, error) { <-resume; return true, nil }); !errors.Is(err, errMemoryStalled) {
			t.Errorf("stalled read: %v", err)
		}
		if _, err := withinTimeout(slots, quick); !errors.Is(err, errMemoryStalled) {
			t.Errorf("without a free slot: %v", err)
		}
		close(resume)
		synctest.Wait()
		if ok, err := withinTimeout(slots, quick); !ok {
			t.Errorf("after the stall: %v", err)
		}
	})
}
