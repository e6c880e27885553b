package guard

import (
	"bytes"
	"os"
	"slices"
	"strconv"
)

// descendants returns the descendants of this process, except some children and their descendants.
// Parents come before their children.
func descendants(except []int) (found []int) {
	children := processTree()
	for _, pid := range children[os.Getpid()] {
		if !slices.Contains(except, pid) {
			found = append(found, pid)
		}
	}
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i]]...)
	}
	return found
}

// processTree returns the children of each process.
func processTree() map[int][]int {
	children := map[int][]int{}
	proc, err := os.Open("/proc")
	if err != nil {
		return children // there is no other way to find them
	}
	defer proc.Close()
	names, _ := proc.Readdirnames(-1)
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		stat, err := os.ReadFile("/proc/" + name + "/stat")
		if err != nil {
			continue // it has ended
		}
		// "PID (NAME) STATE PARENT ...", and the name may have any characters.
		fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
		if len(fields) < 2 {
			continue
		}
		if parent, err := strconv.Atoi(string(fields[1])); err == nil {
			children[parent] = append(children[parent], pid)
		}
	}
	return children
}
