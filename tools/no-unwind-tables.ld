/* A panic exits, and a stripped binary has no backtrace, so nothing would read these 2 MB. With link-time
   optimisation, rustc emits them whatever its flags say. */
SECTIONS { /DISCARD/ : { *(.eh_frame) } } INSERT AFTER .text;
