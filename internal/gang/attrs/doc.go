// Package attrs is the table of a gang's attributes. Gang files, scenarios, a job's gangd_* meta keys,
// handles and the reference manual all take their names, types and decoders from it.
//
// To add an attribute:
//
//  1. Add a field with omitempty to gang.Spec, and check it in Spec.Validate. If a template must allow it, use
//     gang.Overrides and its Names. A value that acceptance computes belongs in gang.Derived, which a rerun discards.
//  2. Add a row to table.go, and a value to samples in readers_test.go.
//  3. Add it to GangRequest and Spec in gangd/client/spec.go. In internal/api, copy it in specview.go, and set it
//     in fullRequest in view_test.go.
//  4. For an option of gangd run, add a row to textOptions in the CLI's package runfile.
//  5. Run go test ./internal/config ./internal/jobspec ./internal/api ./internal/command -update.
//
// To pass it to the ranks:
//
//  1. Unless it is an override, extend msg.StartRun, launcher.sendRunOrder, linkadapter's runOrder and link.proto.
//  2. Set the variable in keeper/launch/env.go, even if it is empty, or a warm runner keeps the previous value.
//  3. Raise gang.LinkProtocol, and keep the gang off keepers below it (see Lane.TooOld), which would ignore the field.
//  4. Describe it in plugins/settings/variables_test.go. To allow ${NAME}, add it to taskconfig.RunVariables.
package attrs
