// Package archive stores finished gangs and videos in the blob store after they leave
// Consul.
//
//	ended/../ID.json   the gang, as the API showed it last
//	ended-in/HOUR/ID   that it ended in an hour (UTC), by which it is found when its
//	                   time is over
//	ended-videos..     the same of videos: their records, as Consul had them last
package archive
