package coordinator

import (
	"time"

	"github.com/gangd/gangd/internal/gang"
)

// Reports from the keepers of lanes that can switch models.
type (
	// KeeperParking describes a lane's host RAM. Model is the active model, or the one that
	// the keeper is switching to.
	KeeperParking struct {
		Keeper
		Parking   gang.Parking
		Model     string
		NoPreload bool
	}
	// KeeperModelReady replaces KeeperReady. Wake is 0 unless the model was in RAM, and Load
	// is 0 unless a switch read all of it from disk.
	KeeperModelReady struct {
		Keeper
		Model      string
		Wake, Load time.Duration
	}
	// KeeperSwitchFailed answers SwitchModel. Unless the lane is Closing, one of its other models is active.
	KeeperSwitchFailed struct {
		Keeper
		Run            Run
		Class, Message string
		Closing        bool
	}
)

// Orders to those keepers.
type (
	// SwitchModel activates the model of a run. Ranking lists the other models, most valuable first.
	SwitchModel struct {
		Run     StartRun
		Ranking []string
	}
	// PreloadModel evicts parked models, and then loads Model in the background unless it is empty.
	PreloadModel struct {
		To    Keeper
		Evict []string
		Model string
		Pins  gang.Pins
	}
)

func (KeeperParking) input()      {}
func (KeeperModelReady) input()   {}
func (KeeperSwitchFailed) input() {}

func (SwitchModel) action()  {}
func (PreloadModel) action() {}

func (a SwitchModel) to() Keeper  { return a.Run.To }
func (a PreloadModel) to() Keeper { return a.To }
