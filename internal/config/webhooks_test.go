package config

import "testing"

func TestAllowedWebhooks_CombinesBothBlocks(t *testing.T) {
	a := Agent{Webhooks: Webhooks{PrivateAddresses: true}}
	if got := a.AllowedWebhooks(); got != a.Webhooks {
		t.Errorf("without videos: %+v", got)
	}
	a.Videos = &Videos{Webhooks: Webhooks{PlainHTTP: true}}
	if got := a.AllowedWebhooks(); got != (Webhooks{PrivateAddresses: true, PlainHTTP: true}) {
		t.Errorf("with videos: %+v", got)
	}
}
