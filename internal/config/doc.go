// Package config parses HCL files: an agent's configuration, the gangs that users submit, and simulator scenarios. A
// gang has one schema, whether it is in a gang file, a scenario or JSON, so the same mistake always gets the same
// message.
//
// Invalid input returns a *ParseError, which shows the file, the line and the offending text. Nothing is silently
// ignored: an unknown attribute or block is an error.
//
// The parsers accept only literal values. They reject variables, functions, operators and template sequences, which
// also keeps the cost of parsing an untrusted file linear in its size. The CLI evaluates such expressions in gang
// files beforehand, with ExpandVariables.
package config
