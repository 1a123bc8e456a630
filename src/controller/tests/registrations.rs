//! Registrations and sessions of brokers and controllers.

use super::*;

#[test]
fn sessions_expire_without_records_of_an_idle_controller() {
    let options =
        ControllerOptions { max_idle_interval: Duration::ZERO, ..ControllerOptions::default() };
    let mut rig = Rig::with(options, &[("metadata.version", 33)]);
    rig.start(1, 7);
    assert_eq!(rig.machine.deadline(), Some(rig.now + Duration::from_secs(9)));
}
