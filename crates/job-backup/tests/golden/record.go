// Writes jobs.export in the form of `dapr scheduler export`, with records of upstream's scheduler:
//
//	go run record.go < ../../../../scheduler/tests/golden/folders/stopped.keys > jobs.export
package main

import (
	"encoding/binary"
	"encoding/gob"
	"io"
	"log"
	"os"
	"strings"
)

// The names are part of the encoding.
type ExportFile struct{ Jobs, Counters map[string][]byte }

// fields returns the length-delimited fields of a protobuf message whose other fields are varints.
func fields(message []byte) map[uint64][][]byte {
	found := map[uint64][][]byte{}
	for len(message) > 0 {
		tag, n := binary.Uvarint(message)
		number, m := binary.Uvarint(message[n:])
		message = message[n+m:]
		if tag&7 == 2 {
			found[tag>>3] = append(found[tag>>3], message[:number])
			message = message[number:]
		}
	}
	return found
}

func main() {
	rangeResponse, err := io.ReadAll(os.Stdin)
	if err != nil {
		log.Fatal(err)
	}
	export := ExportFile{map[string][]byte{}, map[string][]byte{}}
	for _, keyValue := range fields(rangeResponse)[2] {
		entry := fields(keyValue)
		if key := string(entry[1][0]); strings.HasPrefix(key, "dapr/jobs/") {
			export.Jobs[key] = entry[5][0]
		} else if strings.HasPrefix(key, "dapr/counters/") {
			export.Counters[key] = entry[5][0]
		}
	}
	if err := gob.NewEncoder(os.Stdout).Encode(&export); err != nil {
		log.Fatal(err)
	}
}
