// Package submit implements the commands that submit or check gang specifications: submit, plan and validate.
package submit
