//! `deliveries skip`.

use std::sync::mpsc;

use quorate::Event;
use quorate::recipes::Delivery;

use crate::program::WORKS;
use crate::service::Service;

#[test]
fn only_the_change_at_which_a_delivery_waits_is_moved_aside() {
    let service = Service::new();
    let db = service.client().namespaced("shop/");
    let delivery = Delivery::new(&db, "billing", "orders/");
    delivery.create().wait().expect(WORKS);
    let put = |key: &'static str| db.put(key, "").wait().expect(WORKS).header.revision;
    let (bad, good) = (put("orders/bad"), put("orders/good"));
    let (sender, calls) = mpsc::channel();
    let runner = delivery.runner().run(async move |event: &Event| {
        let _may_have_ended = sender.send(event.kv.mod_revision);
        if event.kv.mod_revision == bad { Err("it is refused") } else { Ok(()) }
    });
    std::thread::spawn(move || runner.wait());
    assert_eq!(calls.recv(), Ok(bad));

    let skip = |change| format!("deliveries skip {} shop/billing {change}", service.access());
    service.site.refuses(&skip(format!("shop/orders/good {good}")), 1, &["orders/good"]);
    service.site.text(&skip(format!("shop/orders/bad {bad}")));
    assert_eq!(calls.iter().find(|revision| *revision != bad), Some(good));
    service.site.refuses(&skip(format!("shop/orders/bad {bad}")), 1, &["orders/bad"]);
    assert_eq!(delivery.failed().wait().expect(WORKS).len(), 1);
}
