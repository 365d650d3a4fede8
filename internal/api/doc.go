// Package api serves gangd's HTTP API. It authenticates and decodes requests, passes them to the agent, and encodes
// the responses. It makes no scheduling decisions.
//
// The route table in routes.go is the place to start. Both the router and the OpenAPI document are built from it, and
// docs/reference/api.md is generated from that document. The request and response types are in gangd/client. Package
// videoapi has the routes of videos, video models and webhooks.
//
// Handlers reach gangs through Server.queueFor, which hides other tenants' gangs from a tenant, and tenants' content
// from a viewer.
//
// A follower forwards most requests to the leader, and a request is forwarded at most once. Errors are JSON in the
// format of OpenAI's API.
package api
