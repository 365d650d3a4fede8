package api

import (
	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/auth"
	"github.com/gangd/gangd/internal/gang"
	"github.com/gangd/gangd/internal/gang/ganginfo"
)

func windowView(w ganginfo.WindowStatus) client.WindowStatus {
	return client.WindowStatus{
		Window:    client.Window{Version: w.Version, Name: w.Name, From: w.From, Until: w.Until, Nodes: w.Nodes, Level: w.Level, Domain: w.Domain, Tenants: w.Tenants},
		NodeNames: w.NodeNames, Obstacles: w.Obstacles, MoreObstacles: w.MoreObstacles, UnknownTenants: w.UnknownTenants,
	}
}

func windowRecord(w client.Window) gang.Window {
	return gang.Window{Version: w.Version, Name: w.Name, From: w.From, Until: w.Until, Nodes: w.Nodes, Level: w.Level, Domain: w.Domain, Tenants: w.Tenants}
}

func quarantineView(q ganginfo.QuarantineStatus) client.QuarantineStatus {
	return client.QuarantineStatus{
		Version: q.Version, UUID: q.UUID, Since: q.Since, Why: q.Why, Manual: q.Manual, Until: q.Until, ConfirmedBy: string(q.ConfirmedBy),
		Gang: string(q.Gang), Tenant: q.Tenant, Attempt: q.Attempt, Lane: string(q.Lane), Node: q.Node, Index: q.Index,
	}
}

func tokenView(t auth.Token) client.Token {
	return client.Token{ID: t.ID, Name: t.Name, Role: client.Role(t.Role), Tenant: t.Tenant, Scope: client.Scope(t.Scope), Node: t.Node, Created: t.Created, Expires: t.Expires}
}
