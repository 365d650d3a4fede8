package coordinator

import "github.com/gangd/gangd/internal/auth"

// TokenRequest keeps a token that was made, and TokenGoneRequest revokes one.
type (
	TokenRequest struct {
		Record auth.Record
		Reply  int
	}
	TokenGoneRequest struct {
		ID    string
		Reply int
	}
)

func (TokenRequest) input()     {}
func (TokenGoneRequest) input() {}
