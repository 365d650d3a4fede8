package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/video"
)

// fakeVideos is an in-memory video service with a real catalog. Its videos change only when a test changes them.
type fakeVideos struct {
	mu          sync.Mutex
	all         []video.View     // oldest first
	fail        error            // returned by the next Create
	lastRequest video.Submission // the last request
	catalog     *video.Catalog   // replaces the default
	files       map[string]string
	changed     chan struct{}
	endpoints   []video.Endpoint
	deliveries  []video.Delivery
	serving     video.Serving
	presign     func(context.Context, gang.Artifact, string, time.Time) (string, time.Time, error)
	wait        video.Wait // returned for every unfinished video, and for previews
	waitCalls   int        // calls of Waits

	choosingTenant string // the tenant that may name a version
}

const sealKey = gang.SealKey("0123456789abcdef")

func newFakeVideos() *fakeVideos {
	return &fakeVideos{files: map[string]string{"v": "a movie", "t": "a picture", "i": fakePNG}, changed: make(chan struct{}, 1)}
}

// fakePNG starts with the signature of a PNG file.
const fakePNG = "\x89PNG\r\n\x1a\n and so on"

// ImageSize reads a size that follows fakePNG, as in fakePNG + "720x1280".
func (s *fakeVideos) ImageSize(content []byte) video.Size {
	size, _ := video.ParseSize(string(bytes.TrimPrefix(content, []byte(fakePNG))))
	return size
}

func (s *fakeVideos) Catalog() *video.Catalog {
	if s.catalog != nil {
		return s.catalog
	}
	return &video.Catalog{
		Models: []video.Model{{
			Name: "wan-2.2", Description: "short films", Template: "wan", Sizes: []video.Size{{Width: 1280, Height: 720}, {Width: 832, Height: 480}}, Seconds: []int{4, 8},
			FramesPerSecond: 16, Steps: 30, Tiers: []video.Tier{{Name: "interactive", Price: 300}}, MaxPromptBytes: 1000, TakesImage: true,
			Measured: video.RunTimeTable{{Size: video.Size{Width: 1280, Height: 720}, Seconds: 4, Took: map[int]time.Duration{8: 50 * time.Second}}},
		}},
		Aliases: map[string]string{"wan": "wan-2.2"}, Default: "wan",
	}
}

func (s *fakeVideos) Estimate(_ context.Context, _ string, r *video.Request) (*video.Plan, error) {
	return s.Catalog().Plan(r)
}
func (s *fakeVideos) Currency() string { return "USD" }

func (s *fakeVideos) Create(_ context.Context, sub video.Submission) (video.View, video.Receipt, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastRequest = sub
	if len(sub.Image) > 0 {
		sub.Request.Image = &gang.Artifact{Key: "i", ContentType: sub.ImageType}
	}
	sub.Request.Images = sub.WithImages().Images
	for name, a := range sub.Request.Images {
		a.Key = name
		s.files[name] = string(sub.Images[name].Content)
		sub.Request.Images[name] = a
	}
	plan, err := s.Catalog().Plan(&sub.Request)
	err = errors.Join(s.fail, err)
	if err != nil {
		return video.View{}, video.Receipt{}, err
	}
	plan.Gang.Pins, _ = findWeights(plan.Gang.Model)
	key := sub.Key
	if key == "" {
		key = fmt.Sprint(len(s.all))
	}
	id := video.NewID(sealKey, sub.Tenant, key)
	sum := sub.Request.Sum(sub.Tenant)
	for _, v := range s.all {
		switch {
		case v.ID == id && v.Sum != sum:
			return v, video.Receipt{}, fmt.Errorf("ask for a video: %w", video.ErrKeyTaken)
		case v.ID == id || sub.Retry && v.Sum == sum:
			return v, video.Receipt{Replayed: true}, nil
		}
	}
	v := video.View{Updated: 1, Record: video.Record{
		ID: id, State: video.Queued, Tenant: sub.Tenant, Request: sub.Request, Sum: sum, Seed: 7, Plan: *plan, Accepted: 1796085397000,
	}}
	s.all = append(s.all, v)
	return v, video.Receipt{Allowance: video.Allowance{Limit: 60, Left: 59, Reset: time.Second}}, nil
}

// find calls do with the video that has the ID.
func (s *fakeVideos) find(id video.ID, do func(i int, v *video.View)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.all, func(v video.View) bool { return v.ID == id })
	if i < 0 {
		return fmt.Errorf("look for video %s: %w", id, video.ErrNotFound)
	}
	do(i, &s.all[i])
	return nil
}

func (s *fakeVideos) Video(_ context.Context, id video.ID) (out video.View, err error) {
	return out, s.find(id, func(_ int, v *video.View) { out = *v })
}

func (s *fakeVideos) Cancel(_ context.Context, id video.ID) (out video.View, before bool, err error) {
	err = s.find(id, func(_ int, v *video.View) {
		before = v.Target == video.Cancelled
		v.Target = video.Cancelled
		out = *v
	})
	return out, before, err
}

func (s *fakeVideos) Delete(_ context.Context, id video.ID) error {
	return s.find(id, func(i int, _ *video.View) { s.all = slices.Delete(s.all, i, i+1) })
}

func (s *fakeVideos) List(_ context.Context, want video.ListOptions) (page video.Page, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	mine := slices.DeleteFunc(slices.Clone(s.all), func(v video.View) bool { return want.Tenant != "" && v.Tenant != want.Tenant })
	if !want.Oldest {
		slices.Reverse(mine)
	}
	if want.After != "" {
		i := slices.IndexFunc(mine, func(v video.View) bool { return v.ID == want.After })
		if i < 0 {
			return page, video.ErrNotFound
		}
		mine = mine[i+1:]
	}
	return video.Page{Videos: mine[:min(want.Limit, len(mine))], More: len(mine) > want.Limit}, nil
}

func (s *fakeVideos) Validation() video.ValidationStatus { return video.ValidationStatus{} }

func (s *fakeVideos) Waits(_ context.Context, all []video.View) []video.Wait {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waitCalls++
	out := make([]video.Wait, len(all))
	for i := range all {
		if all[i].HasWait() {
			out[i] = s.wait
		}
	}
	return out
}

func (s *fakeVideos) Preview(context.Context, string, *video.Plan) video.Wait {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wait
}

func (s *fakeVideos) Watch(video.ID) (<-chan struct{}, func(), error) {
	return s.changed, func() {}, nil
}

type nopCloser struct{ *bytes.Reader }

func (nopCloser) Close() error { return nil }

func (s *fakeVideos) Open(_ context.Context, a gang.Artifact) (io.ReadSeekCloser, error) {
	text, ok := s.files[a.Key]
	if !ok {
		return nil, fmt.Errorf("open %s: %w", a.Key, video.ErrNotFound)
	}
	return nopCloser{bytes.NewReader([]byte(text))}, nil
}

func (s *fakeVideos) SignLink(id video.ID, variant string, expires int64) (string, error) {
	return video.SignLink(sealKey, id, variant, expires), nil
}

func (s *fakeVideos) Presign(ctx context.Context, a gang.Artifact, filename string, until time.Time) (string, time.Time, error) {
	return s.presign(ctx, a, filename, until)
}

func (s *fakeVideos) Serving() video.Serving {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.serving
}

func (s *fakeVideos) configure(serving video.Serving) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.serving = serving
}

func (s *fakeVideos) Usage(_ context.Context, tenant string) (video.UsageReport, error) {
	return video.UsageReport{
		Account: video.AccountID(sealKey, tenant),
		Days:    []video.Usage{{Tenant: tenant, Day: video.DayOf(time.Now()), Videos: 3, Unsuccessful: 1, GPUMillis: 1500, Cost: 120_000}},
		Limits:  video.Limits{Spend: 5_000_000},
	}, nil
}

func (s *fakeVideos) UsageSince(_ context.Context, firstDay string) ([]video.Usage, error) {
	if firstDay > "2026-03-01" {
		return nil, nil
	}
	return []video.Usage{{Tenant: "acme", Videos: 3, Cost: 120_000}, {Tenant: "other", Videos: 1, Cost: 1_000_000}}, nil
}

func (s *fakeVideos) CheckURL(url string) error {
	if url != hookURL {
		return errors.New("nothing is sent there")
	}
	return nil
}

const hookURL = "https://acme.example/hook"

func (s *fakeVideos) NewSecret() string { return fmt.Sprintf("whsec_new%d", len(s.endpoints)) }

func (s *fakeVideos) SecretOf(tenant string) (string, error) { return "whsec_of_" + tenant, nil }

func (s *fakeVideos) Register(_ context.Context, e video.Endpoint) error {
	_ = s.Unregister(context.Background(), e.ID)
	s.endpoints = append(s.endpoints, e)
	s.deliveries = append(s.deliveries, video.Delivery{ID: "evt_1." + e.ID, Endpoint: e.ID, URL: e.URL, Video: exampleID, Type: e.SubscribedEvents()[0], Event: "evt_1", Attempts: 1, Status: 500, NextAttempt: 1796085397000})
	return nil
}

func (s *fakeVideos) Unregister(_ context.Context, id string) error {
	left := slices.DeleteFunc(slices.Clone(s.endpoints), func(e video.Endpoint) bool { return e.ID == id })
	if len(left) == len(s.endpoints) {
		return video.ErrNotFound
	}
	s.endpoints = left
	return nil
}

func (s *fakeVideos) Endpoint(_ context.Context, id string) (video.Endpoint, error) {
	for _, e := range s.endpoints {
		if e.ID == id {
			return e, nil
		}
	}
	return video.Endpoint{}, fmt.Errorf("look for endpoint %s: %w", id, video.ErrNotFound)
}

func (s *fakeVideos) Webhooks(_ context.Context, tenant string) (out video.WebhookList, err error) {
	for _, e := range s.endpoints {
		if tenant != "" && e.Tenant != tenant {
			continue
		}
		for _, d := range s.deliveries {
			if d.Endpoint == e.ID {
				out.Deliveries = append(out.Deliveries, d)
			}
		}
		e.Secrets = nil
		out.Endpoints = append(out.Endpoints, e)
	}
	return out, nil
}

func (s *fakeVideos) delivery(id string) (video.Endpoint, error) {
	for _, d := range s.deliveries {
		if d.ID == id {
			return s.Endpoint(context.Background(), d.Endpoint)
		}
	}
	return video.Endpoint{}, fmt.Errorf("send %s: %w", id, video.ErrNotFound)
}

func (s *fakeVideos) EndpointOfDelivery(_ context.Context, id string) (video.Endpoint, error) {
	return s.delivery(id)
}

func (s *fakeVideos) Resend(_ context.Context, id string) error {
	e, err := s.delivery(id)
	if err == nil && e.Disabled != "" {
		err = fmt.Errorf("send %s again: %s: %w", id, e.Disabled, video.ErrEnded)
	}
	return err
}
