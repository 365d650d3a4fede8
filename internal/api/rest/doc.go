// Package rest holds what the HTTP API's route packages share: the route table's types, the caller
// of a request, error responses, and writers for JSON, files and server-sent events.
package rest
