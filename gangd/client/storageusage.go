package client

import (
	"context"
	"net/http"
)

// StorageUsage reports what finished gangs keep in the blob store.
type StorageUsage struct {
	Tenants []StoredBytes `json:"tenants" jsonschema:"Tenants with stored data, by name"`
}

// StoredBytes is the size of one tenant's data.
type StoredBytes struct {
	Tenant string `json:"tenant" jsonschema:"Tenant name"`
	Bytes  int64  `json:"bytes" jsonschema:"Size of the logs, output, checkpoints and uploads of its finished gangs"`
}

// StorageUsage reports the stored bytes of a tenant or, if that is empty, of all that the token can see.
func (c *Client) StorageUsage(ctx context.Context, tenant string) (StorageUsage, error) {
	return call[StorageUsage](ctx, c, http.MethodGet, withQuery("/v1/usage/storage", tenantQuery(tenant)), nil)
}
