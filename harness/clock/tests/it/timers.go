// Counts the ticks of one timer until another one fires.
package main

import (
	"fmt"
	"time"
)

func main() {
	// Without its monotonic reading, the time is that of the wall clock.
	start := time.Now().Round(0)
	ticker := time.Tick(time.Minute)
	end := time.After(time.Hour + 30*time.Second)
	fmt.Println("started")
	for ticks := 0; ; ticks++ {
		select {
		case <-ticker:
		case <-end:
			fmt.Println(ticks, "ticks in", time.Since(start).Truncate(time.Minute))
			return
		}
	}
}
