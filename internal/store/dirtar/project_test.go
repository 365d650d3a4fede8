package dirtar

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
)

func emptyProject(t *testing.T) *Project {
	dir, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dir.Close() })
	return &Project{Dir: dir, Created: func(*os.Root, string) error { return nil }}
}

func TestProject_ReadsArchivesOfOtherPrograms(t *testing.T) {
	for _, pack := range []string{
		"tar cz .",
		"find . ! -type d | tar cz -T -",
		"git init -q; git add .; git -c user.name=a -c user.email=a@example.com commit -qm a; git archive --format=tar.gz HEAD",
	} {
		cmd := exec.Command("bash", "-ec", `mkdir $'\xff'; echo a >$'\xff/a'; ln -s /mnt/data link; `+pack)
		cmd.Dir = t.TempDir()
		cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
		p := emptyProject(t)
		created := []string{}
		p.Created = func(parent *os.Root, name string) error {
			name, err := filepath.Rel(p.Dir.Name(), filepath.Join(parent.Name(), name))
			created = append(created, name)
			return err
		}
		if err := p.Unpack(func(w io.Writer) error { cmd.Stdout = w; return cmd.Run() }); err != nil {
			t.Fatalf("%s: %v", pack, err)
		}
		out, err := exec.Command("diff", "-r", "--no-dereference", "-x", ".git", cmd.Dir, p.Dir.Name()).CombinedOutput()
		slices.Sort(created)
		if err != nil || !slices.Equal(created, []string{"link", "\xff", "\xff/a"}) {
			t.Errorf("%s: the result differs from the source: created %q; diff returned %v: %s", pack, created, err, out)
		}
	}
}

func TestProject_RefusesInvalidArchives(t *testing.T) {
	outside := t.TempDir()
	var many []tar.Header
	for i := range gang.MaxProjectFiles + 1 {
		many = append(many, tar.Header{Name: strconv.Itoa(i)})
	}
	for want, headers := range map[string][]tar.Header{
		`"../a": must be`:    {{Name: "../a"}},
		"inside the project": {{Name: outside + "/a"}},
		`"d/a"`:              {{Name: "d", Typeflag: tar.TypeSymlink, Linkname: outside}, {Name: "d/a"}},
		"file exists":        {{Name: "a", Typeflag: tar.TypeSymlink, Linkname: outside + "/a"}, {Name: "a"}},
		"neither a file":     {{Name: "a", Typeflag: tar.TypeFifo}},
		"name too long":      {{Name: strings.Repeat("a", 256)}},
		"unexpected EOF":     {{Name: "a", Size: 1}},
		"1024 MiB":           {{Name: "a", Size: gang.MaxProjectBytes + 1}},
		`"10000": the limit`: many,
	} {
		err := emptyProject(t).Unpack(func(w io.Writer) error {
			compressor := gzip.NewWriter(w)
			for _, header := range headers {
				if err := tar.NewWriter(compressor).WriteHeader(&header); err != nil {
					return err
				}
			}
			return compressor.Close()
		})
		if escaped, _ := os.ReadDir(outside); !errors.Is(err, ErrProject) || !strings.Contains(err.Error(), want) || len(escaped) > 0 {
			t.Errorf("got error %v and the escaped files %v, want no files and an error with %s", err, escaped, want)
		}
	}
}

func TestProject_IsNotBlamedForAFailedDownload(t *testing.T) {
	if err := emptyProject(t).Unpack(func(io.Writer) error { return io.ErrUnexpectedEOF }); err != io.ErrUnexpectedEOF {
		t.Errorf("Unpack returned %v, want the download's error unchanged", err)
	}
}

func TestProject_RefusesASecondArchive(t *testing.T) {
	cmd := exec.Command("sh", "-ec", "touch a b; tar cz a; tar cz b")
	cmd.Dir = t.TempDir()
	if err := emptyProject(t).Unpack(func(w io.Writer) error { cmd.Stdout = w; return cmd.Run() }); !errors.Is(err, ErrProject) {
		t.Errorf("Unpack returned %v, want ErrProject", err)
	}
}

func TestProject_RefusesATruncatedArchive(t *testing.T) {
	cmd := exec.Command("sh", "-ec", "echo a >a; tar cz a")
	cmd.Dir = t.TempDir()
	archive, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	for length := range archive {
		err := emptyProject(t).Unpack(func(w io.Writer) error {
			_, err := w.Write(archive[:length])
			return err
		})
		if !errors.Is(err, ErrProject) {
			t.Errorf("%d of %d bytes: got %v, want ErrProject", length, len(archive), err)
		}
	}
}
