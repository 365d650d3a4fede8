package gang

import "fmt"

// RegistryAuth holds the credentials for a gang's image.
type RegistryAuth struct {
	Username string `json:"username"`
	Password string `json:"password"`
}

// Format omits the password, so that no log or error can contain it.
func (a RegistryAuth) Format(f fmt.State, _ rune) { fmt.Fprint(f, a.Username) }
