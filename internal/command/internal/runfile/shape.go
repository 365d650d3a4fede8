package runfile

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// shape is the gang's size and placement, in the terms of a gang file.
type shape struct {
	gpus        int
	gpusPerNode int // 0 leaves it to the scheduler
	nodeNames   []string
}

// shape derives the attributes from any two of -gpus, -gpus-per-node and -nodes.
func (o *Options) shape() (shape, error) {
	s := shape{gpus: cmp.Or(o.gpus, o.gpusPerNode, 1), gpusPerNode: o.gpusPerNode}
	if o.nodes == "" {
		return s, nil
	}
	nodes, err := strconv.Atoi(o.nodes)
	if err != nil {
		s.nodeNames = strings.Split(o.nodes, ",")
		return s, nil
	}
	if nodes < 1 {
		return s, errors.New("-nodes must be at least 1")
	}
	if o.gpus == 0 {
		s.gpus *= nodes
	}
	if s.gpus%nodes != 0 {
		return s, fmt.Errorf("-gpus is the total, and %d GPUs cannot be divided among %d nodes", s.gpus, nodes)
	}
	s.gpusPerNode = s.gpus / nodes
	if o.gpusPerNode != 0 && o.gpusPerNode != s.gpusPerNode {
		return s, fmt.Errorf("-nodes %d and -gpus-per-node %d do not make -gpus %d; omit one of them", nodes, o.gpusPerNode, s.gpus)
	}
	return s, nil
}
