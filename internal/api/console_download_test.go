package api

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

const (
	formType     = "application/x-www-form-urlencoded"
	downloadPath = "/v1/console/gangs/" + string(ourGang) + "/download"
	// endlessKey names an object that fakeBlobs never finishes sending.
	endlessKey = "endless"
)

func (b fakeBlobs) OpenVerified(ctx context.Context, a gang.Artifact) (io.ReadSeekCloser, error) {
	return b.Open(ctx, a.Key)
}

func (b fakeBlobs) Fetch(_ context.Context, a gang.Artifact, to io.Writer) error {
	for a.Key == endlessKey {
		if _, err := to.Write(make([]byte, 64<<10)); err != nil {
			return err
		}
	}
	_, err := io.WriteString(to, b[a.Key])
	return err
}

// newDownloadAgent returns an agent at which ourGang has succeeded with the object "k" as its result.
func newDownloadAgent(t *testing.T, o Options) *securedAgent {
	a := newSecuredAgentWith(t, o)
	a.gangs[0].State = gang.Succeeded
	a.gangs[0].Attempt = 1
	return a
}

func tokenForm(secret string) string { return url.Values{"token": {secret}}.Encode() }

// postDownload submits the console's form.
func postDownload(t *testing.T, address, secret string) *http.Response {
	t.Helper()
	response, err := http.Post(address, formType, strings.NewReader(tokenForm(secret)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { response.Body.Close() })
	return response
}

func TestConsoleDownload_TakesTheTokenFromTheFormOnly(t *testing.T) {
	a := newDownloadAgent(t, Options{Downloads: fakeBlobs{"k": "moov"}})
	for name, c := range map[string]struct {
		path, secret string
		want         int
	}{
		"the owner":          {downloadPath, a.acme, 200},
		"an operator":        {downloadPath, a.operator, 200},
		"another tenant":     {downloadPath, a.other, 404},
		"a viewer":           {downloadPath, a.newViewerSecret(), 403},
		"no token":           {downloadPath, "", 401},
		"a token in the URL": {downloadPath + "?" + tokenForm(a.acme), "", 401},
		"another route":      {"/v1/gangs/" + string(ourGang) + "/cancel", a.acme, 401},
		"unknown files":      {downloadPath + "?files=logs", a.acme, 400},
		"a later attempt":    {downloadPath + "?attempt=2", a.acme, 400},
	} {
		response := postDownload(t, a.url+c.path, c.secret)
		body, _ := io.ReadAll(response.Body)
		if response.StatusCode != c.want || (string(body) == "moov") != (c.want == 200) {
			t.Errorf("%s: %s %s, want %d", name, response.Status, body, c.want)
		}
	}
}

func TestConsoleDownload_FollowerReadsTheBlobStoreItself(t *testing.T) {
	leader := newDownloadAgent(t, Options{Downloads: fakeBlobs{"k": "through the leader"}})
	follower := newSecuredAgentWith(t, Options{Downloads: fakeBlobs{"k": "through the follower"}})
	follower.isFollower = true
	follower.leader = leader.url
	if body, err := io.ReadAll(postDownload(t, follower.url+downloadPath, follower.acme).Body); string(body) != "through the follower" {
		t.Errorf("the download is %q: %v", body, err)
	}
	if response := postDownload(t, follower.url+downloadPath, follower.other); response.StatusCode != 404 {
		t.Errorf("another tenant got %s, want 404", response.Status)
	}
}

func TestConsoleDownload_BreaksWhenItsTokenIsRevoked(t *testing.T) {
	a := newDownloadAgent(t, Options{Downloads: fakeBlobs{}})
	a.gangs[0].Artifact = &gang.Artifact{Key: endlessKey}
	response := postDownload(t, a.url+downloadPath, a.acme)
	a.gate.Set(a.records[1:])
	if _, err := io.Copy(io.Discard, response.Body); response.StatusCode != 200 || !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("the download had status %d, and ended with %v; want a broken connection", response.StatusCode, err)
	}
}

func TestConsoleDownload_RefusesTheUnmoderatedOutputOfAVideo(t *testing.T) {
	a := newDownloadAgent(t, Options{Downloads: fakeBlobs{"k": "moov"}})
	a.gangs[0].ID = video.ID("video_0123456789abcdefghijklmnop").GangID()
	if status, body := a.call(t, a.acme, "POST", "/v1/console/gangs/"+string(a.gangs[0].ID)+"/download", ""); status != 404 || !strings.Contains(body, "belongs to a video") {
		t.Errorf("got %d %s, want a refusal", status, body)
	}
}

// archivedFiles returns the content of each file in a tar archive, and the target of each link.
func archivedFiles(t *testing.T, r io.Reader) map[string]string {
	t.Helper()
	files := make(map[string]string)
	for archive := tar.NewReader(r); ; {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		} else if err != nil {
			t.Fatal(err)
		}
		content, _ := io.ReadAll(archive) // the next call of Next reports an error
		files[header.Name] = string(content) + header.Linkname
	}
}

func TestConsoleDownload_ProjectHasTheUploadedFilesAndNothingBelowALink(t *testing.T) {
	var project bytes.Buffer
	compressed := gzip.NewWriter(&project)
	archive := tar.NewWriter(compressed)
	err := errors.Join(
		archive.WriteHeader(&tar.Header{Name: "./train.py"}), archive.WriteHeader(&tar.Header{Name: "config"}),
		archive.WriteHeader(&tar.Header{Name: "data", Typeflag: tar.TypeSymlink, Linkname: "/data"}), archive.WriteHeader(&tar.Header{Name: "data/file"}),
		archive.Close(), compressed.Close())
	if err != nil {
		t.Fatal(err)
	}
	a := newDownloadAgent(t, Options{Downloads: fakeBlobs{"start": project.String()[:9], "rest": project.String()[9:], "config": "new"}})
	a.gangs[0].Spec = &gang.Spec{Overrides: &gang.Overrides{
		Project: []gang.Artifact{{Key: "start"}, {Key: "rest"}}, Files: map[string]gang.Artifact{"config": {Key: "config", Bytes: 3}},
	}}
	const folder = string(ourGang) + ".project/"
	want := map[string]string{folder + "train.py": "", folder + "config": "new", folder + "data": "/data"}
	if got := archivedFiles(t, postDownload(t, a.url+downloadPath+"?files=project", a.acme).Body); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// fixedArray is the only array of a cluster.
type fixedArray struct {
	Arrays
	elements []ganginfo.Status
}

func (a fixedArray) Array(context.Context, gang.ID, string) ([]ganginfo.Status, error) {
	return a.elements, nil
}

func TestConsoleDownload_ArrayHasTheElementsThatEnded(t *testing.T) {
	const id = "sweep-00000000"
	element := func(index int, state gang.State) ganginfo.Status {
		return ganginfo.Status{Record: gang.Record{
			ID: ourGang, Tenant: "acme", State: state, Attempt: 1, Array: &gang.ArrayElement{ID: id, Index: index}, Artifact: &gang.Artifact{Key: "k.mp4", Bytes: 4},
		}}
	}
	array := fixedArray{elements: []ganginfo.Status{element(0, gang.Running), element(3, gang.Succeeded), element(5, gang.Failed)}}
	a := newDownloadAgent(t, Options{Downloads: fakeBlobs{"k.mp4": "moov"}, Arrays: array})
	want := map[string]string{id + ".partial/3.mp4": "moov"}
	if got := archivedFiles(t, postDownload(t, a.url+"/v1/console/arrays/"+id+"/download", a.acme).Body); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
