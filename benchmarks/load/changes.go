// What benchmarks/continuous.py needs: writers, and the usual way to back up changes.
//
// That way is a standing watch whose events are stored as JSON each second, and are
// replayed by one transaction for each revision.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math"
	"math/rand"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	writtenKeys  = 10_000
	writtenBytes = 256 // hexadecimal digits, so they compress to half
)

var (
	writers = flag.Int("writers", 0, "only put, by so many clients; -rate=0 is no limit")
	record  = flag.String("record", "", "store the writers' changes in this directory")
	replay  = flag.String("replay", "", "apply the changes in this directory")
	puts    = flag.Int64("puts", math.MaxInt64, "after so many, writers and -record end")
)

type timedEvent struct {
	Event *clientv3.Event `json:"event"`
	Time  time.Time       `json:"time"`
}

func write(client *clientv3.Client) {
	var next atomic.Int64
	var running sync.WaitGroup
	began := time.Now()
	for writer := range *writers {
		running.Add(1)
		go func() {
			defer running.Done()
			random, value := rand.New(rand.NewSource(began.UnixNano()+int64(writer))), make([]byte, writtenBytes/2)
			for number := next.Add(1); number <= *puts; number = next.Add(1) {
				if *rate > 0 {
					time.Sleep(time.Until(began.Add(time.Duration(number) * time.Second / time.Duration(*rate))))
				}
				random.Read(value)
				key := fmt.Sprintf("written/%05d", number%writtenKeys)
				_, err := client.Put(context.Background(), key, hex.EncodeToString(value))
				check(err)
			}
		}()
	}
	running.Wait()
}

func recordChanges(client *clientv3.Client) {
	answers := client.Watch(context.Background(), "written/", clientv3.WithPrefix(), clientv3.WithRev(1))
	ticks := time.Tick(time.Second)
	var events []timedEvent
	for seen := int64(0); seen < *puts; {
		select {
		case answer := <-answers:
			check(answer.Err())
			for _, event := range answer.Events {
				events = append(events, timedEvent{event, time.Now()})
				seen++
			}
		case <-ticks:
			store(events)
			events = events[:0]
		}
	}
	store(events)
}

func store(events []timedEvent) {
	if len(events) == 0 {
		return
	}
	content, err := json.Marshal(events)
	check(err)
	sum := sha256.Sum256(content)
	file, err := os.Create(filepath.Join(*record, fmt.Sprintf("%020d", events[0].Event.Kv.ModRevision)))
	check(err)
	_, err = file.Write(append(content, sum[:]...))
	check(err)
	check(file.Sync())
	check(file.Close())
}

// The writers make one put a revision, so each event is a transaction.
func replayChanges(client *clientv3.Client) {
	files, err := os.ReadDir(*replay)
	check(err)
	for _, file := range files {
		content, err := os.ReadFile(filepath.Join(*replay, file.Name()))
		check(err)
		end := len(content) - sha256.Size
		if sha256.Sum256(content[:end]) != [sha256.Size]byte(content[end:]) {
			log.Fatalf("%s is damaged", file.Name())
		}
		var events []timedEvent
		check(json.Unmarshal(content[:end], &events))
		for _, each := range events {
			put := clientv3.OpPut(string(each.Event.Kv.Key), string(each.Event.Kv.Value))
			_, err = client.Txn(context.Background()).Then(put).Commit()
			check(err)
		}
	}
}
