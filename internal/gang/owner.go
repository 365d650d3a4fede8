package gang

// Owner identifies who submitted a gang. When a user refers to gangs by name, the owner decides which gangs are
// meant. It grants no access.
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
