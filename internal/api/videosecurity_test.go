package api

import (
	"bufio"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/api/videoapi"
	"github.com/gangd/gangd/internal/auth/connlimit"
	"github.com/gangd/gangd/internal/config"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
	"github.com/gangd/gangd/internal/video"
)

// These tests make unauthorized and hostile requests for videos and webhooks, as security_test.go does for gangs.

// On every route, another tenant's object gets the same response as one that does not exist.
func TestVideoRoutes_AnotherTenantsObjectsAreNotFound(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.theirVideo, video.Succeeded, nil)
	for tenant, id := range map[string]string{"other": "wh_theirs", "acme": "wh_ours"} {
		if err := s.Register(t.Context(), video.Endpoint{ID: id, Tenant: tenant, URL: hookURL, Secrets: []string{"whsec_" + tenant}}); err != nil {
			t.Fatal(err)
		}
	}
	tried := 0
	for _, rt := range s.server.routeTable {
		pairs := map[string][2]string{
			"/v1/videos/{id}":              {string(s.theirVideo), string(video.NewID(sealKey, "nobody", ""))},
			"/v1/webhooks/{id}":            {"wh_theirs", "wh_nobodys"},
			"/v1/webhooks/deliveries/{id}": {"evt_1.wh_theirs", "evt_1.wh_nobodys"},
		}
		for prefix, ids := range pairs {
			if !strings.HasPrefix(rt.Path, prefix) {
				continue
			}
			tried++
			output := [2]string{}
			for i, id := range ids {
				status, body := s.call(t, s.acme, rt.Method, strings.Replace(rt.Path, "{id}", id, 1), `{"prompt": "x"}`)
				output[i] = fmt.Sprint(status, strings.ReplaceAll(body, id, "ID"))
			}
			if output[0] != output[1] || !strings.HasPrefix(output[0], "404") {
				t.Errorf("%s %s: want identical 404 responses\nanother tenant's ID: %s\nan unknown ID:       %s", rt.Method, rt.Path, output[0], output[1])
			}
		}
	}
	if v, err := s.Video(t.Context(), s.theirVideo); tried != 9 || err != nil || v.Target != "" || len(s.endpoints) != 2 {
		t.Errorf("tried %d routes, want 9; the video %+v (%v) and the endpoints %v must be unchanged", tried, v, err, s.endpoints)
	}
	for _, path := range []string{"/v1/videos", "/v1/webhooks", "/v1/webhooks/deliveries", "/v1/usage", "/v1/usage/videos", "/v1/webhooks/secret"} {
		if status, body := s.call(t, s.acme, "GET", path, ""); status != 200 || strings.Contains(body, string(s.theirVideo)) || strings.Contains(body, "other") || strings.Contains(body, "theirs") {
			t.Errorf("%s lists %s, want nothing of the other tenant", path, body)
		}
	}
	for _, path := range []string{"/v1/usage?tenant=other", "/v1/webhooks/secret?tenant=other"} {
		if status, body := s.call(t, s.acme, "GET", path, ""); status != 400 || strings.Contains(body, "whsec") {
			t.Errorf("%s: %d %s", path, status, body)
		}
	}
}

// A signed link opens only the file that it was signed for, and only until it expires.
func TestSignedURL_RefusesTampering(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	s.setState(t, s.theirVideo, video.Succeeded, nil)
	v, _ := send[client.Video](t, s, "GET", "/v1/videos/"+string(s.ourVideo), "")
	link := v.Links["thumbnail"]
	if status, body := s.call(t, "", "GET", link, ""); status != 200 || body != "a picture" {
		t.Fatalf("%s: %d %s", link, status, body)
	}
	past := time.Now().Add(-time.Second).Unix()
	for name, changed := range map[string]string{
		"to another file":           strings.Replace(link, "thumbnail", "video", 1),
		"to another video":          strings.Replace(link, string(s.ourVideo), string(s.theirVideo), 1),
		"with a later expiry":       strings.Replace(link, "expires=", "expires=9", 1),
		"without its signature":     strings.Replace(link, "signature=", "signature=&was=", 1),
		"that has expired":          fmt.Sprintf("/v1/videos/%s/content?variant=video&expires=%d&signature=%s", s.ourVideo, past, video.SignLink(sealKey, s.ourVideo, "video", past)),
		"with a non-numeric expiry": strings.Replace(link, "expires=", "expires=x", 1),
	} {
		if status, body := s.call(t, "", "GET", changed, ""); status != http.StatusForbidden || decodeError(t, body).Code != client.CodeForbidden {
			t.Errorf("a link %s: %d %s, want 403", name, status, body)
		}
	}
	query := link[strings.Index(link, "?"):]
	for _, path := range []string{"", "/events", "/cancel"} {
		if status, body := s.call(t, "", "GET", "/v1/videos/"+string(s.ourVideo)+path+query, ""); status != 401 && status != 405 {
			t.Errorf("the link's signature opens %q: %d %s", path, status, body)
		}
	}
}

func TestWebhooks_SecretIsShownOnlyOnce(t *testing.T) {
	s := newVideoAgent(t)
	created, response := send[client.Webhook](t, s, "POST", "/v1/webhooks", `{"url": "`+hookURL+`"}`)
	if !strings.HasPrefix(created.Secret, "whsec_") || response.Header.Get("Cache-Control") != "no-store" {
		t.Fatalf("%+v, %v", created, response.Header)
	}
	for _, secret := range []string{s.acme, s.operator} {
		for _, path := range []string{"/v1/webhooks", "/v1/webhooks/deliveries"} {
			if status, body := s.call(t, secret, "GET", path, ""); status != 200 || !strings.Contains(body, created.ID) || strings.Contains(body, created.Secret) {
				t.Errorf("%s: %d %s", path, status, body)
			}
		}
	}
	if text := string(gang.Encode(s.auditLog.entries)); !strings.Contains(text, created.ID) || strings.Contains(text, created.Secret) {
		t.Errorf("audit log = %s, want the webhook's ID without its secret", text)
	}
}

// A video cannot be downloaded before moderation, not even through its gang.
func TestContent_UnmoderatedVideoCannotBeDownloaded(t *testing.T) {
	s := newVideoAgent(t)
	s.fakeScheduler.gangs = append(s.fakeScheduler.gangs, ganginfo.Status{ // the gang has lost its specification
		Record: gang.Record{ID: s.ourVideo.GangID(), Tenant: "acme", State: gang.Succeeded, Artifact: &gang.Artifact{Key: "k"}, Thumbnail: &gang.Artifact{Key: "k"}},
	})
	for _, state := range []video.State{video.Validating, video.Publishing, video.Rejected, video.Cancelled, video.Failed} {
		s.setState(t, s.ourVideo, state, func(v *video.View) { v.Files = &video.Files{Video: gang.Artifact{Key: "v"}} })
		for _, path := range []string{"/v1/videos/" + string(s.ourVideo) + "/content", "/v1/gangs/" + string(s.ourVideo.GangID()) + "/artifact", "/v1/gangs/" + string(s.ourVideo.GangID()) + "/thumbnail"} {
			if status, body := s.call(t, s.acme, "GET", path, ""); status != 404 || decodeError(t, body).Code != client.CodeNoArtifact {
				t.Errorf("%s, at %s: %d %s, want 404 no_artifact", state, path, status, body)
			}
		}
	}
}

func TestVideoContent_UnpublishedIsForOperators(t *testing.T) {
	s := newVideoAgent(t)
	s.setState(t, s.ourVideo, video.Failed, func(v *video.View) { v.Files = &video.Files{Video: gang.Artifact{Key: "v"}} })
	for i, c := range []struct {
		token, variant string
		want           int
	}{{s.operator, "unpublished", 200}, {s.operator, "video", 404}, {s.acme, "unpublished", 404}} {
		if status, body := s.call(t, c.token, "GET", "/v1/videos/"+string(s.ourVideo)+"/content?variant="+c.variant, ""); status != c.want {
			t.Errorf("case %d: %d %s, want %d", i, status, body, c.want)
		}
	}
}

func TestVideoContent_FailedVideoWithoutItsOutput(t *testing.T) {
	s := newVideoAgent(t)
	for i, c := range []struct {
		token, variant string
		expires        int64
		want           string
	}{
		{s.acme, "video", 1, client.CodeNoArtifact},
		{s.acme, "unpublished", 1, client.CodeNoArtifact},
		{s.operator, "unpublished", 1, client.CodeExpired},
		{s.operator, "unpublished", 0, client.CodeExpired},
	} {
		s.setState(t, s.ourVideo, video.Failed, func(v *video.View) {
			v.Files = &video.Files{Video: gang.Artifact{Key: "lost"}}
			v.Expires = c.expires
		})
		status, body := s.call(t, c.token, "GET", "/v1/videos/"+string(s.ourVideo)+"/content?variant="+c.variant, "")
		if got := decodeError(t, body); status != 404 || got.Code != c.want || strings.Contains(got.Message, "restore") {
			t.Errorf("case %d: %d %s, want %s", i, status, body, c.want)
		}
	}
}

// The files of a video's gang are deleted only with the video. An ordinary gang with such a name would never have its
// files deleted.
func TestSubmit_RefusesTheNameOfAVideoGang(t *testing.T) {
	s := newVideoAgent(t)
	status, body := s.call(t, s.acme, "POST", "/v1/gangs", `{"name": "`+s.ourVideo.GangID().Name()+`", "template": "ddim", "gpus": 1}`)
	if status != 422 || *decodeError(t, body).Param != "name" {
		t.Errorf("response = %d %s, want 422 for the name", status, body)
	}
}

// Only a few large images are accepted concurrently. Otherwise, clients could fill the memory by withholding the last
// byte of each.
func TestCreateVideo_LimitsConcurrentLargeImages(t *testing.T) {
	s := newVideoAgent(t)
	s.server.bodyTimeout = time.Hour
	large := `{"prompt": "a boat", "input_reference": {"image_url": "data:image/png;base64,` + base64.StdEncoding.EncodeToString([]byte(fakePNG+strings.Repeat("a", 2*config.MaxFileBytes)))
	const maxLargeUploadsPerToken = 8
	responses := make(chan string, maxLargeUploadsPerToken+1)
	for range maxLargeUploadsPerToken + 1 {
		conn, err := net.Dial("tcp", strings.TrimPrefix(s.url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		go func() {
			fmt.Fprintf(conn, "POST /v1/videos HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\nAuthorization: Bearer %s\r\nContent-Length: %d\r\n\r\n%s", s.acme, videoapi.MaxBodyBytes, large)
			line, _ := bufio.NewReader(conn).ReadString('\n')
			responses <- line
		}()
	}
	if first := <-responses; !strings.Contains(first, "429") { // the other requests still wait for the rest of their bodies
		t.Errorf("the upload beyond the limit got %q, want 429", first)
	}
	// A remix is a small request, but holds the first video's image in memory.
	s.files["i"] = fakePNG
	for token, c := range map[string]struct {
		id   video.ID
		want int
	}{s.acme: {s.ourVideo, 429}, s.other: {s.theirVideo, 200}} {
		s.setState(t, c.id, video.Succeeded, func(v *video.View) {
			v.Request.Image = &gang.Artifact{Key: "i", Bytes: 2 * config.MaxFileBytes, ContentType: "image/png"}
		})
		if status, body := s.call(t, token, "POST", "/v1/videos/"+string(c.id)+"/remix", `{"prompt": "a red boat"}`); status != c.want {
			t.Errorf("remix of a large image: got %d %s, want %d", status, body, c.want)
		}
	}
	if status, body := s.call(t, s.other, "POST", "/v1/videos/estimate", large+`"}}`); status != 200 {
		t.Errorf("another tenant's large upload got %d %s, want 200", status, body)
	}
	if status, body := s.call(t, s.acme, "POST", "/v1/videos/estimate", `{"prompt": "a boat"}`); status != 200 {
		t.Errorf("a small request got %d %s, want 200", status, body)
	}
}

// A signed link needs no token, so its downloads must not be able to take all connections.
func TestSignedURL_LimitsConcurrentDownloads(t *testing.T) {
	s := newVideoAgent(t)
	s.server.signedDownloads = connlimit.New(1)
	s.files["v"] = strings.Repeat("a", 64<<20) // more than the kernel buffers for a stalled reader
	s.setState(t, s.ourVideo, video.Succeeded, nil)
	shown, _ := send[client.Video](t, s, "GET", "/v1/videos/"+string(s.ourVideo), "")
	link := s.url + shown.Links["video"]
	first, err := http.Get(link)
	if err != nil {
		t.Fatal(err)
	}
	if second, _ := call(t, "GET", link, "", ""); first.StatusCode != 200 || second.StatusCode != 429 || second.Header.Get("Retry-After") == "" {
		t.Errorf("the first download got %s and the second %s, want 200 and 429", first.Status, second.Status)
	}
	first.Body.Close()
}

// A record that fits no Consul transaction would stop the video service whenever it is requested.
func TestVideoRoutes_PreventOversizedRecords(t *testing.T) {
	s := newVideoAgent(t)
	many := strings.Repeat(`"video.completed", "video.failed", `, 20_000)
	created, response := send[client.Webhook](t, s, "POST", "/v1/webhooks", `{"url": "`+hookURL+`", "events": [`+many+`"video.completed"]}`)
	if events := s.endpoints[0].Events; response.StatusCode != 200 || len(created.Events) != 2 || len(events) != 2 {
		t.Errorf("%s: the endpoint has %d events, want 2", response.Status, len(events))
	}
	for path, body := range map[string]string{"/v1/videos": `{"prompt": "a boat", "tenant": "%s"}`, "/v1/webhooks": `{"url": "` + hookURL + `", "tenant": "%s"}`} {
		for _, tenant := range []string{strings.Repeat("a", 600_000), "two words"} {
			if status, output := s.call(t, s.operator, "POST", path, fmt.Sprintf(body, tenant)); status != 400 || *decodeError(t, output).Param != "tenant" {
				t.Errorf("%s for the tenant %.20q: %d %.200s", path, tenant, status, output)
			}
		}
	}
}
