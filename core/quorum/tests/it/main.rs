//! Engines on simulated disks: damage, crashes, exhausted resources and the feed.

mod cluster;
mod copies;
mod damage;
mod deposed;
mod faults;
mod feed;
mod full_disk;
mod histories;
mod restored;
mod trimming;
