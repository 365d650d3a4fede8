package broken

var _ int = "does not compile"
