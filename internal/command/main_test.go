package command

import (
	"log"
	"os"
	"testing"
)

// testUser is the user who runs the commands of these tests. It is fixed, so that their output does not depend on the machine.
const testUser = "first@laptop"

func TestMain(m *testing.M) {
	if err := os.Setenv("GANGD_USER", testUser); err != nil {
		log.Fatal(err)
	}
	m.Run()
}
