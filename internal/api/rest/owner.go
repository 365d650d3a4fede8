package rest

import (
	"net/http"

	"github.com/gangd/gangd/gangd/client"
	"github.com/gangd/gangd/internal/gang"
)

// OwnerOf returns the owner of the gangs that a request submits.
func OwnerOf(r *http.Request) gang.Owner {
	return gang.Owner{Token: InfoOf(r).Caller.Submitter(), User: client.CleanUser(r.Header.Get(client.UserHeader))}
}
