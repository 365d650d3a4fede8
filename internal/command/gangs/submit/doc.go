// Package submit implements the commands that submit or check gang specifications: submit, rerun, plan and validate.
package submit
