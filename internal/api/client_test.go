package api

import (
	"errors"
	"testing"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// client returns a client that uses the token. The CLI's golden tests cover the client methods that these tests do not.

func (a *securedAgent) client(t *testing.T, token string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Address: a.url, Token: token})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestClient_SubmitsAndListsGangs(t *testing.T) {
	a := newSecuredAgent(t)
	c := a.client(t, a.acme)
	ctx := t.Context()
	if ready, err := c.Ready(ctx); err != nil || !ready.Leading {
		t.Errorf("Ready: %+v, %v", ready, err)
	}
	accepted, err := c.Submit(ctx, client.GangRequest{Name: "sea", Template: "ddim", GPUs: 8})
	if err != nil {
		t.Fatal(err)
	}
	list, err := c.Gangs(ctx, client.GangFilter{State: client.Queued, Tenant: "acme", Prefix: "sea", Limit: 5})
	if err != nil || list.Total != 1 || list.Gangs[0].ID != accepted.Gangs[0].ID {
		t.Errorf("Gangs: %+v, %v", list, err)
	}
	a.fail = gang.OverQuota.Refuse("gpus", "too many")
	_, err = c.Submit(ctx, client.GangRequest{Name: "sea", Template: "ddim", GPUs: 8})
	if e, ok := errors.AsType[*client.Error](err); !ok || e.Code != client.CodeRefused || e.Refusal != string(gang.OverQuota) || e.RequestID == "" {
		t.Errorf("Submit over quota: %#v", err)
	}
	if _, err := c.Cluster(ctx); client.ErrorCode(err) != client.CodeForbidden {
		t.Errorf("Cluster as a tenant: %v", err)
	}
}

func TestClient_ManagesWebhooks(t *testing.T) {
	a := newSecuredAgentWith(t, Options{Videos: newFakeVideos(), Webhooks: newFakeVideos()})
	c := a.client(t, a.acme)
	ctx := t.Context()
	created, err := c.CreateWebhook(ctx, client.WebhookRequest{URL: "https://acme.example/hook"})
	if err != nil || created.Secret == "" {
		t.Fatalf("CreateWebhook: %+v, %v", created, err)
	}
	if rotated, err := c.RotateWebhook(ctx, created.ID); err != nil || rotated.ID != created.ID || rotated.Secret == "" {
		t.Errorf("RotateWebhook: %+v, %v", rotated, err)
	}
	if list, err := c.Webhooks(ctx); err != nil || len(list.Data) != 1 || list.Data[0].Secret != "" {
		t.Errorf("Webhooks: %+v, %v", list, err)
	}
	if list, err := c.Deliveries(ctx); err != nil || list.Object != "list" {
		t.Errorf("Deliveries: %+v, %v", list, err)
	}
	for _, want := range []string{"", client.CodeNotFound} {
		if err := c.DeleteWebhook(ctx, created.ID); client.ErrorCode(err) != want {
			t.Errorf("DeleteWebhook: %v, want code %q", err, want)
		}
	}
}
