package gang

// Owner is who submitted a gang. It decides which gangs a name selects, and grants no access.
type Owner struct {
	// Token and User are Derived.Submitter and Derived.User.
	Token, User string
}

// Owner returns who submitted the gang. It is the zero value if s is nil.
func (s *Spec) Owner() Owner {
	if s == nil {
		return Owner{}
	}
	return Owner{Token: s.Submitter, User: s.User}
}
